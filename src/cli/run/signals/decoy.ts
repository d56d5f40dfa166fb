import { type ChildProcess, spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { availableParallelism, constants } from 'node:os'
import { setTimeout as wait } from 'node:timers/promises'
import { findShell } from '../process/shell.ts'
import { isStruckWithUs } from './cgroup.ts'

/**
 * How long after a death, and the start of a successor, the signal to holdfast may come that the
 * others got with it. That start alone can take longer on a busy machine.
 */
const SAME_MS = 200

/** So shortly after its successor was there, a further signal may have missed both of them. */
const SETTLED_MS = 30

/** The system signals the members of a group one after another. */
const GROUP_MS = process.platform === 'linux' ? 20 : 100

/** A service manager does it too, but it is a process and may have to wait for a processor. */
const SERVICE_MS = process.platform === 'linux' ? 50 : 100

/** How much longer that may take for each process that a processor has to run by turns. */
const TURN_MS = 15

/** A command must hear soon of a signal that only holdfast got, however busy the machine is. */
const LONGEST_SERVICE_MS = 250

const LOOK_EVERY_MS = 5

/** How long to wait for the end of one that is dying. */
const LONGEST_DEATH_MS = 5000

/** A process whose parent has not heard of its end yet, or that has a signal to take. */
const DOOMED = /^State:\s+[ZX]|^S(?:ig|hd)Pnd:\s*0*[1-9a-f]/m

/** SIGQUIT would leave a core dump of it, in a folder or in the journal of the machine. */
const QUIT_CODE = 128 + constants.signals.SIGQUIT
const SCRIPT = `trap 'exit ${QUIT_CODE}' QUIT; read -r _`

/**
 * A process beside the command that any signal ends. It tells a signal that both got, as from
 * Ctrl-C or from a service manager, from one that only holdfast got: the command has the former
 * already, and needs to be told of the latter.
 */
export class Decoy {
  readonly #command: number | undefined
  #child: ChildProcess | undefined
  #death: { readonly signal: NodeJS.Signals; reported: boolean } | undefined
  #startedMs = 0
  #closed = false

  /**
   * Without a command it is in the group of holdfast, as the command will be. For one that leads a
   * session it leads one too: it gets what is sent to each process, and not what a group gets.
   */
  constructor(command?: number) {
    this.#command = command
    this.#start()
  }

  /** Whether the command got the signal that holdfast just got; `undefined` where unknown. */
  async struckBy(signal: NodeJS.Signals): Promise<boolean | undefined> {
    const command = this.#command
    const child = this.#child
    // A command in a session of its own must be told whenever nothing speaks against it.
    if (child?.pid === undefined) return command === undefined ? undefined : false
    const sinceMs = performance.now()
    let spreadMs = GROUP_MS
    while (!this.#tellDeathOf(signal)) {
      if (command !== undefined) spreadMs = Math.max(spreadMs, serviceMs())
      const passedMs = performance.now() - sinceMs
      // It may be dying of another signal, and this one must not be lost to the command.
      const isDying = passedMs < LONGEST_DEATH_MS && !hasEnded(child) && isDoomed(child.pid)
      if (passedMs >= spreadMs && !isDying) return false
      await wait(LOOK_EVERY_MS)
    }
    return command === undefined || isStruckWithUs(command)
  }

  close(): void {
    this.#closed = true
    this.#child?.kill('SIGKILL')
  }

  #start(): void {
    const child = launch(this.#command !== undefined)
    this.#child = child
    if (child === undefined) return
    this.#startedMs = performance.now()
    child.unref()
    // It ends with holdfast, since that holds the other end. Its pipe is a socket, but not on Bun.
    ;(child.stdin as Partial<Socket> | null)?.unref?.()
    for (const part of [child, child.stdin]) part?.on('error', () => {})
    child.once('exit', (code, killer) => {
      const signal = code === QUIT_CODE ? 'SIGQUIT' : killer
      if (this.#closed || signal === null) return
      this.#death = { signal, reported: false }
      this.#start()
    })
  }

  /** One death stands for one signal: what comes after it to holdfast alone is another. */
  #tellDeathOf(signal: NodeJS.Signals): boolean {
    const death = this.#death
    if (death?.signal !== signal) return false
    const sinceMs = performance.now() - this.#startedMs
    if (sinceMs >= (death.reported ? SETTLED_MS : SAME_MS)) return false
    death.reported = true
    return true
  }
}

function launch(leads: boolean): ChildProcess | undefined {
  const shell = findShell()
  if (shell === undefined) return undefined
  // The mark of nobody: a holdfast around this one leaves it to this one.
  const within = `${process.env['HOLDFAST_WITHIN'] ?? ''} -`
  try {
    return spawn(shell.path, [...shell.flags, '-c', SCRIPT, 'holdfast-decoy'], {
      cwd: '/',
      detached: leads,
      stdio: ['pipe', 'ignore', 'ignore'],
      env: { HOLDFAST_WITHIN: within },
    })
  } catch {
    // Memory may be short. A command that runs already must not lose its holdfast by that.
    return undefined
  }
}

function hasEnded({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null
}

/** How long it may take now to signal every process of a service. */
function serviceMs(): number {
  if (process.platform !== 'linux') return SERVICE_MS
  try {
    const running = / (\d+)\//.exec(readFileSync('/proc/loadavg', 'latin1'))?.[1] ?? 0
    const waiting = Math.max(0, Number(running) / availableParallelism() - 1)
    return Math.min(LONGEST_SERVICE_MS, SERVICE_MS + waiting * TURN_MS)
  } catch {
    return SERVICE_MS
  }
}

function isDoomed(pid: number): boolean {
  if (process.platform !== 'linux') return false
  try {
    return DOOMED.test(readFileSync(`/proc/${pid}/status`, 'latin1'))
  } catch {
    return true
  }
}
