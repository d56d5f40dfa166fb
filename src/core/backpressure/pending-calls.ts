import { OverloadError } from '../contract/errors.ts'

/** Reading the heap limit loads a module, so only a burst of more calls than this does so. */
const MIN_BURST = 1000

/** The default `maxPendingCalls` of lock calls needs about 660 MB, which this heap can spare. */
const MIN_HEAP_FOR_DEFAULT = 768 * 2 ** 20

/** A lock call takes about 3 KB, and a `once` call up to 13 KB. The rest is for the application. */
const HEAP_PER_CALL = { lock: 4096, once: 16_384 } as const

/** V8 can end the process if collections leave 80% in use, and serving the calls needs room too. */
const MAX_HEAP_SHARE = 0.73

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
  readonly #settings: PendingCallSettings
  #heapLimit: number | undefined
  #count = 0
  #estimatedBytes = 0

  constructor(settings: PendingCallSettings) {
    this.#settings = settings
  }

  /**
   * Counts a call until `remove`, and returns the error to fail it with if it is one too many.
   * `reservedBytes` is what the accepted calls have yet to allocate.
   */
  add(kind: CallKind, lock: string, reservedBytes = 0): OverloadError | undefined {
    const { engine, maxPendingCalls } = this.#settings
    const waiting = this.#count++
    this.#estimatedBytes += HEAP_PER_CALL[kind]
    const isAtLimit = waiting >= maxPendingCalls
    if (!isAtLimit && !this.#isHeapFull(kind, reservedBytes)) return undefined
    const problem = isAtLimit
      ? 'calls of this process are already waiting for locks; start fewer at once, or raise the limit with connect(url, { maxPendingCalls })'
      : 'calls of this process are already waiting for locks, and its heap is nearly full; start fewer at once, raise the heap limit (--max-old-space-size), or set a fixed limit with connect(url, { maxPendingCalls })'
    return new OverloadError(engine.name, lock, `${waiting} ${problem}`)
  }

  remove(kind: CallKind): void {
    this.#count -= 1
    this.#estimatedBytes -= HEAP_PER_CALL[kind]
  }

  /** The estimate is too high for small calls, and the measurement includes garbage, so both must agree. */
  #isHeapFull(kind: CallKind, reservedBytes: number): boolean {
    const { heap } = this.#settings
    if (heap === undefined || this.#count <= MIN_BURST) return false
    const limit = (this.#heapLimit ??= heap.limit())
    if (kind === 'lock' && limit >= MIN_HEAP_FOR_DEFAULT) return false
    return this.#estimatedBytes > limit && heap.used() + reservedBytes > limit * MAX_HEAP_SHARE
  }
}
