import { setTimeout as sleep } from 'node:timers/promises'
import { readProcStat } from '../../../system/proc.ts'
import { signalExitCode } from '../../common/errors/exit.ts'
import type { Decoy } from './decoy.ts'
import { signalsDelivered } from './delivery.ts'

const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT']

const FORWARDED_SIGNALS: readonly NodeJS.Signals[] = [...STOP_SIGNALS, 'SIGUSR1', 'SIGUSR2']

/** A terminal sends these to its whole foreground process group, including the command. */
const TERMINAL_SIGNALS: ReadonlySet<NodeJS.Signals> = new Set(['SIGINT', 'SIGQUIT', 'SIGHUP'])

/**
 * Holdfast may receive a broadcast signal this long after the command has exited from it, because
 * the sender may signal the command first.
 */
const LATE_SIGNAL_MS = 200

/** The command that receives holdfast's signals. */
export interface SignalTarget {
  readonly decoy: Decoy
  /** Called first for each stop signal. If it was broadcast, it will not be forwarded. */
  observe(signal: NodeJS.Signals, isBroadcast: boolean): void
  forward(signal: NodeJS.Signals): void
}

/** SIGUSR1 and SIGUSR2 are the only forwarded signals that never ask a command to stop. */
export function isStopSignal(signal: NodeJS.Signals): boolean {
  return STOP_SIGNALS.includes(signal)
}

/** Handles signals to holdfast: they abort the wait for the lock, or go to the running command. */
export class SignalRouter {
  readonly #controller = new AbortController()
  readonly #handlers = FORWARDED_SIGNALS.map((signal) => {
    const handler = (): void => this.#receive(signal)
    process.on(signal, handler)
    return { signal, handler }
  })
  #target: SignalTarget | undefined
  #forwarding: Promise<void> = Promise.resolve()
  #isStopping = false
  /** The stop signals that holdfast has received during the current command. */
  readonly #received = new Set<NodeJS.Signals>()
  #onStopSignal: (() => void) | undefined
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
  forwardTo(target: SignalTarget): void {
    this.#target = target
    this.#isStopping = false
    this.#received.clear()
  }

  /** While the command is being stopped, a signal counts as a request for holdfast to exit. */
  markStopping(): void {
    this.#isStopping = true
  }

  /** Treats a signal that has ended the command as a request for holdfast to exit. */
  requestShutdown(signal: NodeJS.Signals): void {
    this.#shutdownSignal ??= signal
  }

  /**
   * Call with the command's exit code. If the signal that ended the command was sent to holdfast
   * too, resolves once the target has observed it and `interruptedByTerminal` is up to date.
   */
  async settle(code: number, hasWorkers: () => boolean): Promise<void> {
    await signalsDelivered()
    await this.#forwarding
    if (!this.#expectsSignal(code, hasWorkers)) return await this.#forwarding
    const received = new Promise<void>((resolve) => {
      this.#onStopSignal = resolve
    })
    // After a stall, timers run before the signals that arrived in the meantime.
    await Promise.race([received, sleep(LATE_SIGNAL_MS).then(signalsDelivered)])
    await this.#forwarding
  }

  async stopForwarding(): Promise<void> {
    const target = this.#target
    this.#target = undefined
    await this.#forwarding
    target?.decoy.close()
  }

  /** Whether Ctrl-C aborted the wait, or reached both holdfast and the command. */
  get interruptedByTerminal(): boolean {
    return this.#interruptedByTerminal
  }

  close(): void {
    for (const { signal, handler } of this.#handlers) process.off(signal, handler)
  }

  #expectsSignal(code: number, hasWorkers: () => boolean): boolean {
    if (this.#target?.decoy.hasUnmatchedSignal) return true
    const signal = STOP_SIGNALS.find((name) => signalExitCode(name) === code)
    if (signal === undefined || this.#received.has(signal)) return false
    return (signal === 'SIGINT' && isInForeground()) || hasWorkers()
  }

  #receive(signal: NodeJS.Signals): void {
    if (signal === 'SIGHUP' && this.ignoresHangup) return
    if (this.#target !== undefined) {
      this.#forwarding = this.#forwardUnlessReceived(signal, this.#target)
      if (!isStopSignal(signal)) return
      this.#received.add(signal)
      this.#onStopSignal?.()
      // Only SIGTERM always means shutdown. A command may use SIGHUP to reload, for example.
      if (this.#isStopping || signal === 'SIGTERM') this.requestShutdown(signal)
      return
    }
    if (!isStopSignal(signal)) return
    this.#abortedBy ??= signal
    this.#interruptedByTerminal ||= this.#abortedBy === 'SIGINT' && isInForeground()
    this.#controller.abort(new Error(`Interrupted by ${signal}`))
  }

  /** Avoids duplicates, because many programs treat a second Ctrl-C as "quit immediately". */
  async #forwardUnlessReceived(signal: NodeJS.Signals, target: SignalTarget): Promise<void> {
    const previous = this.#forwarding
    const received = await target.decoy.commandReceived(signal)
    await previous
    // This can block for longer than the decoy's match lasts, so it must follow the verdict.
    if (isStopSignal(signal)) target.observe(signal, received === true)
    if (!(received ?? (TERMINAL_SIGNALS.has(signal) && isInForeground()))) target.forward(signal)
    else this.#interruptedByTerminal ||= signal === 'SIGINT' && isInForeground()
  }
}

/** Whether this process is a terminal's foreground job. Without /proc, a TTY on stdin counts. */
function isInForeground(): boolean {
  if (process.platform !== 'linux') return process.stdin.isTTY === true
  const stat = readProcStat('self')
  return stat !== undefined && stat.groupId === stat.foregroundGroupId
}
