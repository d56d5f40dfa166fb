import { setTimeout as wait } from 'node:timers/promises'
import { connect, type Holdfast, ReplicaError } from '../../index.ts'
import { MAX_DURATION_MS } from '../common/arguments.ts'
import { CliError, EXIT } from '../common/exit.ts'
import type { Voice } from './logger.ts'
import type { Signals } from './signals/router.ts'

const FIRST_PAUSE_MS = 100
const LONGEST_PAUSE_MS = 5000

/** A shorter silence of the engine is not worth a word. */
const SILENCE_MS = 1000

/** Tells when the engine of a lock stops to answer one who waits, and when it answers again. */
export class Silence {
  readonly #voice: Voice
  readonly #lock: string
  #timer: NodeJS.Timeout | undefined
  #warned = false
  #lacksReplicas = false

  constructor(voice: Voice, lock: string) {
    this.#voice = voice
    this.#lock = lock
  }

  begins(error: Error, afterMs: number = SILENCE_MS): void {
    this.#lacksReplicas = error instanceof ReplicaError
    if (this.#warned || this.#timer !== undefined) return
    this.#timer = setTimeout(() => {
      this.#warned = true
      const what = this.#lacksReplicas ? 'too few replicas' : 'no answer'
      const problem = error.message.replace(/\.$/, '')
      const message = `lock ${JSON.stringify(this.#lock)}: ${what}, it is tried again (${problem}).`
      this.#voice.note('stalled', message, { lock: this.#lock })
    }, afterMs)
    this.#timer.unref()
  }

  /** Nobody listens for an answer now; what was told still holds. */
  rests(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  /**
   * The engine answered. Of replicas that says nothing: where they are missing, every look would
   * tell of an end, and the next grant of a new beginning.
   */
  answered(): void {
    if (!this.#lacksReplicas) this.ends()
  }

  /** The lock is granted, or the engine connected. */
  ends(): void {
    this.rests()
    if (!this.#warned) return
    this.#warned = false
    const what = this.#lacksReplicas ? 'enough replicas confirm' : 'the engine answers'
    const message = `lock ${JSON.stringify(this.#lock)}: ${what} again.`
    this.#voice.note('resumed', message, { lock: this.#lock })
  }
}

/** Whether the same call may succeed a moment later. */
export function passes(error: unknown): error is Error {
  return error instanceof Error && (error as { transient?: unknown }).transient === true
}

/** How long to wait before try number `failures + 1`. */
export function pauseMs(failures: number): number {
  return Math.min(LONGEST_PAUSE_MS, FIRST_PAUSE_MS * 2 ** Math.min(failures, 10))
}

/**
 * Connects, and goes on trying until `untilMs` (by `performance.now()`) while the engine is away.
 * The first try has the time that `connect` gives itself: a wait of a few milliseconds is for the
 * lock, not for opening a file. Rejects with the last failure, and at once when a signal ends the
 * wait.
 */
export async function connectBy(
  url: string | undefined,
  untilMs: number,
  { signals, silence }: { readonly signals: Signals; readonly silence: Silence },
): Promise<Holdfast> {
  const signal = signals.waiting
  let last: Error | undefined
  for (let failures = 0; ; failures++) {
    const opening = connect(url ?? 'sqlite:')
    const limitMs = failures === 0 ? Number.POSITIVE_INFINITY : untilMs
    const stop = new AbortController()
    try {
      const holdfast = await Promise.race([opening, endOf(signal, limitMs, stop.signal)])
      silence.ends()
      return holdfast
    } catch (error) {
      if (signal.aborted || error === TIME_IS_OVER) {
        opening.then((late) => late.close()).catch(() => {})
        signal.throwIfAborted()
        throw last ?? unreached()
      }
      const leftMs = untilMs - performance.now()
      if (!passes(error) || leftMs <= 0) throw error
      last = error
      silence.begins(error, 0)
      await wait(Math.min(leftMs, pauseMs(failures)), undefined, { signal })
    } finally {
      stop.abort()
    }
  }
}

const TIME_IS_OVER: Error = new Error('The time to wait is over')

function unreached(): Error {
  return new CliError(EXIT.unavailable, 'the engine did not answer within the time of --wait.')
}

/** Rejects when a wait has to end; settles no more once `done`. */
async function endOf(signal: AbortSignal, untilMs: number, done: AbortSignal): Promise<never> {
  const leftMs = untilMs - performance.now()
  const limits =
    leftMs > 0 && leftMs < MAX_DURATION_MS ? AbortSignal.timeout(Math.ceil(leftMs)) : undefined
  return await new Promise((_, reject) => {
    const listening = { once: true, signal: done }
    const abort = (): void => reject(signal.reason as Error)
    if (signal.aborted) abort()
    signal.addEventListener('abort', abort, listening)
    limits?.addEventListener('abort', () => reject(TIME_IS_OVER), listening)
  })
}
