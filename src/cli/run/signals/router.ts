import { setTimeout as sleep } from 'node:timers/promises'
import { readProcStat } from '../../../system/proc.ts'
import { signalExitCode } from '../../common/exit.ts'
import type { Decoy } from './decoy.ts'

const FORWARDED_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const

/** A terminal sends these to its whole foreground process group, including the command. */
const TERMINAL_SIGNALS: ReadonlySet<NodeJS.Signals> = new Set(['SIGINT', 'SIGQUIT', 'SIGHUP'])

/**
 * Holdfast may see a Ctrl-C this long after the command has exited from it. While another signal is
 * pending the kernel may deliver it to any thread, which then has to be scheduled.
 */
const LATE_SIGINT_MS = 200

/** Handles signals to holdfast: they abort the wait for the lock, or go to the running command. */
export class SignalRouter {
  readonly #controller = new AbortController()
  readonly #handlers = FORWARDED_SIGNALS.map((signal) => {
    const handler = (): void => this.#receive(signal)
    process.on(signal, handler)
    return { signal, handler }
  })
  #forward: ((signal: NodeJS.Signals) => void) | undefined
  #decoy: Decoy | undefined
  #forwarding: Promise<unknown> = Promise.resolve()
  #isStopping = false
  /** Tracks SIGINT for the current command. */
  #sigint = { received: false, notify: (): void => undefined }
  /** The first signal that asked holdfast itself to exit while a command was running. */
  #shutdownSignal: NodeJS.Signals | undefined
  /** The first signal received while no command was running. */
  #abortedBy: NodeJS.Signals | undefined
  #interruptedByTerminal = false
  readonly ignoresHangup: boolean

  constructor({ ignoresHangup }: { readonly ignoresHangup: boolean }) {
    this.ignoresHangup = ignoresHangup
  }

  /** Aborts when a signal arrives while no command is running. */
  get abortSignal(): AbortSignal {
    return this.#controller.signal
  }

  /** 128 + n if signal n aborted the wait. */
  get exitCode(): number | undefined {
    return this.#abortedBy === undefined ? undefined : signalExitCode(this.#abortedBy)
  }

  /** Like `exitCode`, but also covers a shutdown requested while the command was running. */
  get shutdownExitCode(): number | undefined {
    const signal = this.#abortedBy ?? this.#shutdownSignal
    return signal === undefined ? undefined : signalExitCode(signal)
  }

  /** Starts forwarding signals, except those that the command has already received. */
  forwardTo(forward: (signal: NodeJS.Signals) => void, decoy: Decoy): void {
    this.#forward = forward
    this.#decoy = decoy
    this.#isStopping = false
    this.#sigint = { received: false, notify: () => undefined }
  }

  /** While the command is being stopped, a signal counts as a request for holdfast to exit. */
  markStopping(): void {
    this.#isStopping = true
  }

  /** Call with the command's exit code. Resolves once `interruptedByTerminal` is up to date. */
  async stopForwarding(code: number): Promise<void> {
    const sigint = this.#sigint
    if (code === signalExitCode('SIGINT') && !sigint.received && isInForeground()) {
      const received = new Promise<void>((resolve) => {
        sigint.notify = resolve
      })
      await Promise.race([received, sleep(LATE_SIGINT_MS)])
    }
    this.#forward = undefined
    await this.#forwarding
    this.#decoy?.close()
    this.#decoy = undefined
  }

  /** Whether Ctrl-C aborted the wait, or reached both holdfast and the command. */
  get interruptedByTerminal(): boolean {
    return this.#interruptedByTerminal
  }

  close(): void {
    for (const { signal, handler } of this.#handlers) process.off(signal, handler)
  }

  #receive(signal: NodeJS.Signals): void {
    if (signal === 'SIGHUP' && this.ignoresHangup) return
    const isUserSignal = signal === 'SIGUSR1' || signal === 'SIGUSR2'
    const forward = this.#forward
    if (forward !== undefined) {
      if (signal === 'SIGINT') {
        this.#sigint.received = true
        this.#sigint.notify()
      }
      // Only SIGTERM always means shutdown. A command may use SIGHUP to reload, for example.
      if (!isUserSignal && (this.#isStopping || signal === 'SIGTERM'))
        this.#shutdownSignal ??= signal
      if (this.#decoy === undefined) forward(signal)
      else this.#forwarding = this.#forwardUnlessReceived(signal, forward, this.#decoy)
      return
    }
    if (isUserSignal) return
    this.#abortedBy ??= signal
    this.#interruptedByTerminal ||= this.#abortedBy === 'SIGINT' && isInForeground()
    this.#controller.abort(new Error(`Interrupted by ${signal}`))
  }

  /** Avoids duplicates, because many programs treat a second Ctrl-C as "quit immediately". */
  async #forwardUnlessReceived(
    signal: NodeJS.Signals,
    forward: (signal: NodeJS.Signals) => void,
    decoy: Decoy,
  ): Promise<void> {
    const previous = this.#forwarding
    const received = await decoy.commandReceived(signal)
    await previous
    if (!(received ?? (TERMINAL_SIGNALS.has(signal) && isInForeground()))) forward(signal)
    else this.#interruptedByTerminal ||= signal === 'SIGINT' && isInForeground()
  }
}

/** Whether this process is a terminal's foreground job. Without /proc, a TTY on stdin counts. */
function isInForeground(): boolean {
  if (process.platform !== 'linux') return process.stdin.isTTY === true
  const stat = readProcStat('self')
  return stat !== undefined && stat.groupId === stat.foregroundGroupId
}
