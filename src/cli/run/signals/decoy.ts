import { type ChildProcess, spawn } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { readProcFile } from '../../../system/proc.ts'
import { signalExitCode } from '../../common/errors/exit.ts'
import { findShell, unrefShell } from '../process/shell.ts'
import { sharesCgroup } from './cgroup.ts'

/**
 * A decoy's exit matches a signal that holdfast receives within this time. It is measured from when
 * the replacement has started, since spawning alone can take longer on a busy machine.
 */
const MATCH_WINDOW_MS = 200

/** A repeated signal this soon after a restart may have missed both the old and the new decoy. */
const RESTART_WINDOW_MS = 30

/** The kernel signals the members of a process group one at a time. */
const GROUP_DELIVERY_MS = process.platform === 'linux' ? 20 : 100

/** A service manager also signals them one at a time, and can be preempted in between. */
const SERVICE_DELIVERY_MS = process.platform === 'linux' ? 50 : 100

/** Extra delivery time for each runnable process queued per CPU. */
const TIME_SLICE_MS = 15

/** Limits the delay before a signal is forwarded, however busy the machine is. */
const MAX_SERVICE_DELIVERY_MS = 250

const POLL_INTERVAL_MS = 5

const EXIT_TIMEOUT_MS = 5000

/** Matches `/proc/<pid>/status` of a zombie or of a process with a pending signal. */
const EXITING_STATUS = /^State:\s+[ZX]|^S(?:ig|hd)Pnd:\s*0*[1-9a-f]/m

/** The script traps SIGQUIT to avoid a core dump. */
const QUIT_CODE = signalExitCode('SIGQUIT')
const SCRIPT = `trap 'exit ${QUIT_CODE}' QUIT; read -r _`

/**
 * An idle shell that dies from any of the handled signals and is then restarted. If it dies when
 * holdfast receives a signal, that signal was broadcast (Ctrl-C, or a service manager) and the
 * command already has it. Otherwise holdfast must forward it.
 */
export class Decoy {
  readonly #commandPid: number | undefined
  #child: ChildProcess | undefined
  #lastExit: { readonly signal: NodeJS.Signals; isMatched: boolean } | undefined
  #startedAt = 0
  #closed = false

  /**
   * Pass `commandPid` if the command has its own session. The decoy then gets its own too, so that
   * it also misses signals to holdfast's process group. Otherwise both stay in that group.
   */
  constructor(commandPid?: number) {
    this.#commandPid = commandPid
    this.#start()
  }

  /** Whether the command also got the signal that holdfast received; `undefined` if unknown. */
  async commandReceived(signal: NodeJS.Signals): Promise<boolean | undefined> {
    const commandPid = this.#commandPid
    const child = this.#child
    // With no decoy, assume that a command in its own session did not receive it.
    if (child?.pid === undefined) return commandPid === undefined ? undefined : false
    const receivedAt = performance.now()
    let deliveryMs = GROUP_DELIVERY_MS
    while (!this.#matchExit(signal)) {
      if (commandPid !== undefined) deliveryMs = Math.max(deliveryMs, serviceDeliveryMs())
      const elapsedMs = performance.now() - receivedAt
      // Wait for a dying decoy's exit status, because a different signal may have killed it.
      const isDying = elapsedMs < EXIT_TIMEOUT_MS && !hasExited(child) && isExiting(child.pid)
      if (elapsedMs >= deliveryMs && !isDying) return false
      await sleep(POLL_INTERVAL_MS)
    }
    return commandPid === undefined || sharesCgroup(commandPid)
  }

  /** Whether a signal has reached the decoy that holdfast has not received yet. */
  get hasUnmatchedSignal(): boolean {
    const pid = this.#child?.pid
    return this.#lastExit?.isMatched === false || (pid !== undefined && isExiting(pid))
  }

  close(): void {
    this.#closed = true
    this.#child?.kill('SIGKILL')
  }

  #start(): void {
    const child = spawnDecoy(this.#commandPid !== undefined)
    this.#child = child
    if (child === undefined) return
    this.#startedAt = performance.now()
    // The decoy exits when holdfast does, because its stdin closes.
    unrefShell(child)
    child.once('exit', (code, exitSignal) => {
      const signal = code === QUIT_CODE ? 'SIGQUIT' : exitSignal
      if (this.#closed || signal === null) return
      this.#lastExit = { signal, isMatched: false }
      this.#start()
    })
  }

  /** Each exit accounts for one signal. A later signal sent only to holdfast must be forwarded. */
  #matchExit(signal: NodeJS.Signals): boolean {
    const lastExit = this.#lastExit
    if (lastExit?.signal !== signal) return false
    const ageMs = performance.now() - this.#startedAt
    if (ageMs >= (lastExit.isMatched ? RESTART_WINDOW_MS : MATCH_WINDOW_MS)) return false
    lastExit.isMatched = true
    return true
  }
}

function spawnDecoy(detached: boolean): ChildProcess | undefined {
  const shell = findShell()
  if (shell === undefined) return undefined
  // The dummy holder "-" marks the decoy as nested, so an outer holdfast does not signal it.
  const within = `${process.env['HOLDFAST_WITHIN'] ?? ''} -`
  try {
    return spawn(shell.path, [...shell.flags, '-c', SCRIPT, 'holdfast-decoy'], {
      cwd: '/',
      detached,
      stdio: ['pipe', 'ignore', 'ignore'],
      env: { HOLDFAST_WITHIN: within },
    })
  } catch {
    // Spawning can fail when memory is low. That must not crash a running command's supervisor.
    return undefined
  }
}

function hasExited({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null
}

/** Estimates how long a service manager needs to signal every process at the current load. */
function serviceDeliveryMs(): number {
  if (process.platform !== 'linux') return SERVICE_DELIVERY_MS
  const running = / (\d+)\//.exec(readProcFile('loadavg') ?? '')?.[1] ?? 0
  const waiting = Math.max(0, Number(running) / availableParallelism() - 1)
  return Math.min(MAX_SERVICE_DELIVERY_MS, SERVICE_DELIVERY_MS + waiting * TIME_SLICE_MS)
}

function isExiting(pid: number): boolean {
  if (process.platform !== 'linux') return false
  return EXITING_STATUS.test(readProcFile(`${pid}/status`) ?? '')
}
