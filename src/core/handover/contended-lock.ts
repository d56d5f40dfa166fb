import { WINDOW } from '../backpressure/backlog.ts'
import type { Timer } from '../contract/clock.ts'
import type { Grant } from '../lease/grant.ts'
import { Heap, HeapNode } from '../util/heap.ts'
import type { HandoverCall, HandoverHost } from './host.ts'
import { PaceMeter } from './pace-meter.ts'
import { isBehind, mayInherit, termsOfTurn, turnLengthMs } from './rules.ts'
import { Turn } from './turn.ts'

/** How long a wait, a release or a long queue counts. It outlasts the turns of ten processes. */
export const MEMORY_MS = 5000
/** A longer wait needs an operator, so its calls get the entries that `inspect` lists. */
const STALL_MS = 5000
/** If a holder outlasts its turn, the next call gets its entry within this time. */
const CHECK_MS = 500

const NEVER = Number.NEGATIVE_INFINITY

/**
 * This process's calls for one contended mutex. In strict order, each has a queue entry. While the
 * lock is handed over, only the first has one, or none during a turn. The others wait in the lock's
 * backlog, which keeps their positions with tickets.
 */
export class ContendedLock {
  /** Oldest first. Not a list, because a call can learn of the contention after a later one. */
  readonly calls: Heap<HandoverCall> = new Heap()
  readonly pace: PaceMeter
  /** The latest turn, while the lock is handed over. */
  turn: Turn | undefined
  readonly #host: HandoverHost
  readonly #name: string
  readonly #forget: () => void
  #isHandedOver = false
  /** The last time that a call with the default mode had to wait, and that it was behind. */
  #waitedAt = NEVER
  #behindAt = NEVER
  /** The engine's last grant, or else the start of handover. */
  #grantedAt = NEVER
  /** The holder that the latest call has found, and a time after which the holder has changed. */
  #holder: string | undefined
  #changedAfter = NEVER
  #timer: Timer | undefined

  constructor(host: HandoverHost, name: string, forget: () => void) {
    this.#host = host
    this.#name = name
    this.#forget = forget
    this.pace = new PaceMeter(host.engine.guarantees.push)
  }

  add(call: HandoverCall): void {
    call.position = new HeapNode(call, 0)
    this.calls.set(call.position, call.sequence)
    if (typeof call.handover === 'object' && !this.#isHandedOver) this.#startHandover()
    else if (this.calls.first === call) this.update()
  }

  delete(call: HandoverCall): void {
    this.calls.delete(call.position as HeapNode<HandoverCall>)
    call.position = undefined
    this.update()
  }

  onQueued(call: HandoverCall, ahead: number, holder: string | undefined): void {
    // The call was made before the lock was known to be contended.
    if (call.position === undefined) this.add(call)
    if (call.handover !== 'auto') return
    const now = this.#host.clock.now()
    // If every grant reaches a call that has just timed out, only this shows that the lock moves.
    if (holder !== this.#holder) this.#changedAfter = this.#waitedAt
    this.#holder = holder
    this.#waitedAt = now
    // A queue that has formed behind a single holder is not growing.
    const movedAt = Math.max(this.pace.releasedAt, this.#changedAfter)
    const isMoving = this.#isHandedOver || now - movedAt < MEMORY_MS
    if (!isMoving || !isBehind(this.pace, ahead)) return
    this.#behindAt = now
    if (!this.#isHandedOver) this.#startHandover()
  }

  /**
   * Returns the call that may keep the entry of one that gives up. Otherwise, once waits have
   * reached a timeout, each new entry would be gone before its grant arrives. `delete` follows.
   */
  findSuccessor(call: HandoverCall): HandoverCall | undefined {
    if (!this.#isHandedOver || this.calls.first !== call) return undefined
    this.calls.pop()
    const next = this.calls.first
    return next && mayInherit(next, call) ? next : undefined
  }

  /** Returns the turn that this grant of the engine starts, if any. `delete` follows. */
  onGranted(call: HandoverCall, grant: Grant): Turn | undefined {
    const isAlways = typeof call.handover === 'object'
    if (!isAlways && !this.#isHandedOver) return undefined
    const now = this.#host.clock.now()
    if (isBehind(this.pace, this.calls.size)) this.#behindAt = now
    if (!isAlways && this.#hasCaughtUp(now)) return void this.restoreOrder()
    const previous = this.turn
    const terms = termsOfTurn(call, this.pace, now)
    this.turn = terms && new Turn(this.#host, this, grant, terms)
    this.#isHandedOver = true
    this.#grantedAt = now
    // Its holder may not know yet that it has lost the lock.
    previous?.stopPassing()
    return this.turn
  }

  /** Applies a change of the first call or of the turn, or the passing of time. */
  update(): void {
    const { first } = this.calls
    if (!this.#isHandedOver && first !== undefined) return
    const now = this.#host.clock.now()
    if (this.#isHandedOver) this.#limitEntries(first, now)
    const isIdle = !this.#isHandedOver && this.calls.size === 0
    if (isIdle && now - this.#waitedAt >= MEMORY_MS) this.#forget()
  }

  /** Ends handover: every call gets an entry. */
  restoreOrder(): void {
    const { turn } = this
    this.#isHandedOver = false
    this.turn = undefined
    this.#watch(false)
    turn?.stopPassing()
    this.#host.admission.limitEntries(this.#name, WINDOW)
  }

  #startHandover(): void {
    this.#isHandedOver = true
    this.#grantedAt = this.#host.clock.now()
    this.update()
  }

  #limitEntries(first: HandoverCall | undefined, now: number): void {
    const turn = this.turn?.isOpenTo(first) ? this.turn : undefined
    const isStalled = now - Math.max(this.#grantedAt, this.turn?.passedAt ?? NEVER) >= STALL_MS
    const isUnused = first === undefined && turn === undefined
    if (isStalled || (isUnused && this.#hasCaughtUp(now))) return this.restoreOrder()
    this.#watch(first !== undefined)
    if (first !== undefined) turn?.reserveTokens()
    const window = turn ? 0 : first && this.#needsEntries(first, now) ? WINDOW : 1
    this.#host.admission.limitEntries(this.#name, window, turn?.entry)
  }

  #hasCaughtUp(now: number): boolean {
    return now - this.#behindAt >= MEMORY_MS
  }

  /** Whether deferring the calls behind this one would gain nothing, or would hide an overload. */
  #needsEntries({ handover, startedAt }: HandoverCall, now: number): boolean {
    const isOverdue = handover === 'auto' && now - startedAt >= STALL_MS
    return isOverdue || turnLengthMs(handover, this.pace) === 0
  }

  /** The timer also keeps the process alive for calls without an entry. */
  #watch(hasCalls: boolean): void {
    if (!hasCalls) {
      this.#timer?.cancel()
      this.#timer = undefined
    } else if (this.#timer === undefined) {
      this.#host.reentry.runOutside(() => {
        this.#timer = this.#host.clock.setTimer(this.#check, CHECK_MS, true)
      })
    }
  }

  readonly #check = (): void => {
    this.#timer = undefined
    this.update()
  }
}
