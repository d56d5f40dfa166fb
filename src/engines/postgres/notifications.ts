import type { Clock } from '../../core/contract/clock.ts'
import type { QueueEntry } from '../../core/contract/engine.ts'
import { clearInterval, setInterval } from '../../system/timers.ts'
import type { Mailboxes } from '../shared/mailboxes.ts'
import type { Executor } from './executor.ts'
import type { Listener, Subscriber } from './listener.ts'
import { escapeText, joinFields } from './protocol.ts'

const POLL_INTERVAL_MS = 20

/** Delivers grants to one engine's waiters: through the listener if possible, else by polling. */
export class Notifications implements Subscriber {
  readonly #mailboxes: Mailboxes
  readonly #executor: Executor
  readonly #clock: Clock
  readonly #listener: Listener | undefined
  #pollTimer: NodeJS.Timeout | undefined
  #isPollPending = false
  #closed = false

  constructor(mailboxes: Mailboxes, executor: Executor, clock: Clock, listener?: Listener) {
    this.#mailboxes = mailboxes
    this.#executor = executor
    this.#clock = clock
    this.#listener = listener
  }

  /** The listener's backend PID, which identifies its channel, or 0 while not listening. */
  get pid(): number {
    return this.#listener?.pidFor(this) ?? 0
  }

  async listen(): Promise<void> {
    if (!this.#closed) await this.#listener?.subscribe(this)
  }

  /** Ensures that grants reach a waiter that sent `sentPid` and was queued with `storedPid`. */
  track(entry: QueueEntry, sentPid: number, storedPid: string | undefined): void {
    if (sentPid !== 0 && storedPid === '0') void this.#listener?.reportMissing(sentPid)
    const { pid } = this
    // The listener connected after the request was sent. A renewal stores the new PID.
    if (pid !== sentPid && pid !== 0) this.#mailboxes.notify(entry)
    if (storedPid !== String(pid) || storedPid === '0') this.#startPolling()
  }

  /** The payload is a grant, or a bare identity that asks the waiter to check its status. */
  onNotification(payload: string): void {
    const [identity = '', fence, ttlUs, aliveUntil] = payload.split(' ')
    if (fence === undefined) return this.#mailboxes.notify({ name: '', identity })
    const ttlMs = Number(ttlUs) / 1000
    this.#mailboxes.notifyGrant(identity, {
      fence: Number(fence),
      ttlMs,
      aliveUntil: Number(aliveUntil),
    })
  }

  onConnectionChange(): void {
    // `track` covers waiters whose acquire is still in flight.
    for (const entry of this.#mailboxes.notOnChannel(undefined)) this.#mailboxes.notify(entry)
    this.#startPolling()
  }

  hasWaiters(): boolean {
    return this.#mailboxes.trackedCount > 0
  }

  async close(): Promise<void> {
    this.#closed = true
    clearInterval(this.#pollTimer)
    await this.#listener?.unsubscribe(this)
  }

  #startPolling(): void {
    if (this.#pollTimer !== undefined || this.#closed) return
    this.#pollTimer = setInterval(() => {
      if (this.#isPollPending) return
      this.#isPollPending = true
      void this.#poll().finally(() => {
        this.#isPollPending = false
      })
    }, POLL_INTERVAL_MS)
    this.#pollTimer.unref()
  }

  /** Checks all waiters that the listener does not cover, in one statement. */
  async #poll(): Promise<void> {
    const { pid } = this
    const waiters = this.#mailboxes.notOnChannel(pid === 0 ? undefined : String(pid))
    if (waiters.length === 0) {
      clearInterval(this.#pollTimer)
      this.#pollTimer = undefined
      return
    }
    const task = { operation: 'wait', lock: undefined }
    const fields = waiters.flatMap(({ name, identity }) => [escapeText(name), identity])
    const sentAt = this.#clock.now()
    const text = await this.#executor.call(task, 'look', joinFields(fields)).catch(() => undefined)
    if (text === undefined) return
    for (const [index, reply] of text.split(',').entries()) {
      const waiter = waiters[index] as (typeof waiters)[number]
      const [state, fence, ttlUs] = reply.split(' ')
      if (state === 'held') {
        const deadline = sentAt + Number(ttlUs) / 1000
        this.#mailboxes.notifyIfWaiting(waiter, { state, fence: Number(fence), deadline })
      } else if (state === 'look') this.#mailboxes.notifyIfWaiting(waiter)
    }
  }
}
