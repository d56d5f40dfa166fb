import { isatty } from 'node:tty'
import { type Occupant, type Recovery, ReplicaError } from '../../index.ts'
import {
  explainRecovery,
  formatRecovery,
  recoveryField,
} from '../common/reports/recovery-format.ts'
import type { Logger } from './logger.ts'

/** Shorter waits and outages are not reported by default. */
const NOTICE_DELAY_MS = 1000

const SAME_PAUSE_MS = 5000

/** Reports the queue position: once on a terminal, or on every change with `--verbose`. */
export class QueueReporter {
  readonly #logger: Logger
  readonly #lock: string
  readonly #outerHolders: readonly string[]
  #holderText = ''
  #ahead = 0
  #timer: NodeJS.Timeout | undefined
  #deadlockReported = false
  /** When the last reported recovery pause ends, by `performance.now()`. */
  #pauseEndsAt = Number.NEGATIVE_INFINITY

  constructor(logger: Logger, lock: string, env: NodeJS.ProcessEnv) {
    this.#logger = logger
    this.#lock = lock
    this.#outerHolders = (env['HOLDFAST_WITHIN'] ?? '').split(' ').filter((holder) => holder !== '')
  }

  update(ahead: number, occupant: Occupant | undefined): void {
    this.#ahead = ahead
    this.#holderText = occupant === undefined ? '' : ` ${describeHolder(occupant)},`
    if (occupant !== undefined && this.#outerHolders.includes(occupant.identity))
      this.#reportDeadlock()
    if (this.#logger.isVerbose) this.#report()
    else if (isatty(2) && !this.#logger.json) {
      this.#timer ??= setTimeout(() => this.#report(), NOTICE_DELAY_MS).unref()
    }
  }

  /** Reports each pause once, even without a terminal, so that logs explain a late job. */
  onRecovery(recovery: Recovery): void {
    const now = performance.now()
    // Retries report the same pause, and their replies may be late.
    const isReported = now < this.#pauseEndsAt + SAME_PAUSE_MS
    this.#pauseEndsAt = now + recovery.remainingMs
    if (isReported) return
    const lock = this.#lock
    const message = `lock ${JSON.stringify(lock)} is ${formatRecovery(recovery)}; waiting. ${explainRecovery(recovery)}`
    this.#logger.info('recovering', message, { lock, ...recoveryField(recovery) })
  }

  close(): void {
    clearTimeout(this.#timer)
  }

  #report(): void {
    const position = `${this.#ahead} ahead in the queue; waiting.`
    const message = `lock ${JSON.stringify(this.#lock)}:${this.#holderText} ${position}`
    this.#logger.info('waiting', message, { lock: this.#lock, ahead: this.#ahead })
  }

  /** An enclosing `holdfast run` holds the lock and is waiting for this process to exit. */
  #reportDeadlock(): void {
    if (this.#deadlockReported) return
    this.#deadlockReported = true
    const message =
      `lock ${JSON.stringify(this.#lock)}: deadlock: an outer holdfast run already holds it. ` +
      'Remove the nested call or use a different lock name.'
    this.#logger.error('deadlock', message, { lock: this.#lock })
  }
}

function describeHolder({ ours, identity, about }: Occupant): string {
  if (!ours) return 'held by another program'
  if (identity === '') return 'reserved with no holder (see holdfast show)'
  try {
    const { host, pid } = JSON.parse(about) as { host?: string; pid?: number }
    return pid === undefined ? 'held' : `held by process ${pid} on ${host}`
  } catch {
    return 'held'
  }
}

/** Reports the start and end of an engine outage while connecting or waiting for the lock. */
export class OutageReporter {
  readonly #logger: Logger
  readonly #lock: string
  #timer: NodeJS.Timeout | undefined
  #isReported = false
  #lacksReplicas = false

  constructor(logger: Logger, lock: string) {
    this.#logger = logger
    this.#lock = lock
  }

  onFailure(error: Error, afterMs: number = NOTICE_DELAY_MS): void {
    this.#lacksReplicas = error instanceof ReplicaError
    if (this.#isReported || this.#timer !== undefined) return
    this.#timer = setTimeout(() => {
      this.#isReported = true
      const status = this.#lacksReplicas ? 'too few replicas' : 'the engine is unavailable'
      const problem = error.message.replace(/\.$/, '')
      const message = `lock ${JSON.stringify(this.#lock)}: ${status}; retrying (${problem}).`
      this.#logger.info('stalled', message, { lock: this.#lock })
    }, afterMs)
    this.#timer.unref()
  }

  /** Cancels a scheduled report. An outage that was already reported stays open. */
  cancelPending(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  /** A reply does not end a replica shortage: polls succeed even while every grant fails. */
  onReply(): void {
    if (!this.#lacksReplicas) this.onSuccess()
  }

  /** Call after connecting or acquiring the lock. */
  onSuccess(): void {
    this.cancelPending()
    if (!this.#isReported) return
    this.#isReported = false
    const status = this.#lacksReplicas ? 'enough replicas are available' : 'the engine is available'
    const message = `lock ${JSON.stringify(this.#lock)}: ${status} again.`
    this.#logger.info('resumed', message, { lock: this.#lock })
  }
}
