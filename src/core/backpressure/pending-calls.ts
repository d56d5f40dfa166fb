import { OverloadError } from '../contract/errors.ts'

/** Reading the heap limit loads a module, so only a burst of more calls than this does so. */
const MIN_BURST = 1000

/** The default `maxPendingCalls` of lock calls needs about 660 MB, which fits a heap of this size. */
const MIN_HEAP_FOR_DEFAULT = 768 * 2 ** 20

/** A lock call takes about 3 KB, and a `once` call up to 13 KB. The rest is for the application. */
const HEAP_PER_CALL = { lock: 4096, once: 16_384, queued: 3072 } as const

/** V8 can end the process if collections leave 80% in use, and serving the calls needs room too. */
const MAX_HEAP_SHARE = 0.73

/** A batch that makes progress stops earlier, because it keeps the heap this full until it ends. */
const STEADY_HEAP_SHARE = 0.55

/** The estimated share of the heap that the started calls of a `once` batch can always use. */
const BATCH_SHARE = 0.25

/** The size of the heap and its use, including garbage, in bytes. */
export interface HeapGauge {
  limit(): number
  used(): number
}

export interface PendingCallSettings {
  readonly engine: { readonly name: string }
  readonly maxPendingCalls: number
  readonly heap?: HeapGauge | undefined
}

type CallKind = 'lock' | 'once'

/** Counts waiting calls, and refuses those beyond `maxPendingCalls` or the room in the heap. */
export class PendingCalls {
  /** How many of the `once` calls are in a `StartQueue`, where they are small. */
  queued = 0
  readonly #settings: PendingCallSettings
  /** Each kind has its own allowance, so that a busy key cannot get a free lock refused. */
  readonly #counts: Record<CallKind, number> = { lock: 0, once: 0 }
  #heapLimit: number | undefined

  constructor(settings: PendingCallSettings) {
    this.#settings = settings
  }

  /**
   * Counts a call until `remove`, and returns the error to fail it with if it is one too many.
   * `reservedBytes` is what the accepted calls have yet to allocate. The `queuedAhead` calls of its
   * own batch count at full size, because a flood may have captured large values.
   */
  add(kind: CallKind, lock: string, reservedBytes = 0, queuedAhead = 0): OverloadError | undefined {
    const { engine, maxPendingCalls } = this.#settings
    const waiting = this.#counts[kind]++
    if (this.#isHeapFull(kind, reservedBytes, this.queued - queuedAhead))
      return this.heapError(lock)
    if (waiting < maxPendingCalls) return undefined
    // By default, only the heap limits `once` calls, if its size is known.
    if (kind === 'once' && Number.isFinite(this.#limit)) return undefined
    const problem = `${waiting} calls of this process are already waiting for locks; start fewer at once, or raise the limit with connect(url, { maxPendingCalls })`
    return new OverloadError(engine.name, lock, problem)
  }

  remove(kind: CallKind): void {
    this.#counts[kind] -= 1
  }

  /** The error for a counted call that the heap has no room for. */
  heapError(lock: string): OverloadError {
    const waiting = this.#counts.lock + this.#counts.once - 1
    const problem = `${waiting} calls of this process are already waiting for locks, and its heap is nearly full; start fewer at once, raise the heap limit (--max-old-space-size), or set a fixed limit with connect(url, { maxPendingCalls })`
    return new OverloadError(this.#settings.engine.name, lock, problem)
  }

  /** Whether starting another `once` call could leave too little room for the rest of its batch. */
  get isHugeBatch(): boolean {
    const { once } = this.#counts
    return once > MIN_BURST && once > this.minStarted
  }

  /** How many `once` calls are accepted and started together, whatever the heap's measured use. */
  get minBatch(): number {
    return this.#limit / HEAP_PER_CALL.once
  }

  /** How many calls of a larger batch may always be in progress. */
  get minStarted(): number {
    return Math.ceil(this.minBatch * BATCH_SHARE)
  }

  /** How many more calls of a huge batch fit in the heap. Negative if it is too full. */
  roomForStarts(reservedBytes: number, isStalled: boolean): number {
    const share = isStalled ? MAX_HEAP_SHARE : STEADY_HEAP_SHARE
    return Math.floor((this.#bytesBelow(share) - reservedBytes) / HEAP_PER_CALL.once)
  }

  /** The estimate is too high for small calls, and the measurement includes garbage, so both must agree. */
  #isHeapFull(kind: CallKind, reservedBytes: number, queued: number): boolean {
    const { lock, once } = this.#counts
    if (lock + once <= MIN_BURST) return false
    if (kind === 'lock' && this.#limit >= MIN_HEAP_FOR_DEFAULT) return false
    const estimate =
      lock * HEAP_PER_CALL.lock +
      (once - queued) * HEAP_PER_CALL.once +
      queued * HEAP_PER_CALL.queued
    return estimate > this.#limit && this.#bytesBelow(MAX_HEAP_SHARE) < reservedBytes
  }

  /** Needs a finite heap limit. */
  #bytesBelow(share: number): number {
    return this.#limit * share - (this.#settings.heap as HeapGauge).used()
  }

  get #limit(): number {
    return (this.#heapLimit ??= this.#settings.heap?.limit() ?? Number.POSITIVE_INFINITY)
  }
}
