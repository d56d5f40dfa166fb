import type { Clock } from '../../core/contract/clock.ts'
import type { Engine, Guarantees, Kind } from '../../core/contract/engine.ts'
import type { Timing } from '../time/time-window.ts'

/** Engines that share one store, and their clock. Each test starts its own environment. */
export interface ContractEnvironment {
  /** Creates another engine on the same store, which stands in for another process. */
  engine(): Promise<Engine>
  /** The clock that the engines use. */
  readonly clock: Clock
  /** Waits for `ms`, or advances a simulated clock by it. */
  advance(ms: number): Promise<void>
  /** Lets time pass until the condition is true, and rejects if that takes too long. */
  settle(condition: () => boolean | Promise<boolean>): Promise<void>
  /**
   * Drops the reply to the engine's next call after the store has executed it. The call may still
   * succeed, or reject with an `EngineError`. Omit this method if replies cannot be dropped.
   */
  loseReply?(engine: Engine): Promise<void>
  /**
   * Creates an engine with its own connections, without waiting for them. Its first `packets`
   * packets reach the store, counted over all connections and including handshakes. After that
   * nothing does, and the connections stay open. Used if `ContractOptions.faults` lists it.
   */
  freezingEngine?(packets: number): Promise<FreezingEngine>
  /**
   * Creates an engine whose traffic takes `latencyMs` in each direction. Used if
   * `ContractOptions.faults` lists it.
   */
  distantEngine?(latencyMs: number): Promise<Engine>
  /**
   * Lets the replicas catch up and then cuts them off from the primary, which the existing engines
   * still reach. Resolves to a function that kills that primary and promotes a replica. Engines
   * created after that use the new primary. Used if `ContractOptions.faults` lists it.
   */
  isolatePrimary?(): Promise<() => Promise<void>>
  /** Closes every engine. */
  stop(): Promise<void>
}

/** The methods of `ContractEnvironment` that inject a fault, each for its own properties. */
export type FaultHook = 'freezingEngine' | 'distantEngine' | 'isolatePrimary'

/** A client that stops in the middle of its exchange with the store. */
export interface FreezingEngine {
  readonly engine: Engine
  /** Resolves when the first packet is withheld. */
  readonly frozen: Promise<void>
  /** Drops the connections and closes the engine. */
  disconnect(): Promise<void>
}

/** The functions that the suite needs from a test runner, such as Vitest or `node:test`. */
export interface TestRunner {
  /** Groups tests. */
  readonly describe: (title: string, body: () => void) => unknown
  /** Declares one test. */
  readonly it: (title: string, body: (context: TestContext) => Promise<void>) => unknown
}

/** The argument that the test runner passes to a test. */
export interface TestContext {
  /** Marks the test as skipped, with the reason. */
  skip(note?: string): unknown
}

/** The guarantees that an engine must declare for a property to apply. */
export interface Requirements {
  readonly kinds?: readonly Kind[]
  readonly fifo?: true
  readonly push?: true
  readonly fence?: true
  readonly owned?: true
  readonly loseReply?: true
  readonly records?: true
  readonly fault?: FaultHook
}

/** Declares properties and groups of them. */
export interface Suite {
  /** Groups tests. */
  readonly describe: (title: string, body: () => void) => unknown
  readonly property: (
    title: string,
    needs: Requirements,
    body: (env: ContractEnvironment, timing: PropertyTiming) => Promise<void>,
  ) => void
}

/** For properties whose steps race a short TTL. */
interface PropertyTiming extends Pick<Timing, 'openWindow'> {
  /** `SHORT_MS`, lengthened after each missed window. */
  readonly shortMs: number
}

/** The first guarantee that a property needs and an engine lacks. */
export function missingGuarantee(needs: Requirements, has: Guarantees): string | undefined {
  for (const kind of needs.kinds ?? []) {
    if (!has.kinds.includes(kind)) return `kind ${kind}`
  }
  if (needs.fifo === true && !has.fifo) return 'fifo'
  if (needs.push === true && !has.push) return 'push'
  if (needs.fence === true && !has.fence) return 'fence'
  if (needs.owned === true && has.owned !== true) return 'owned locks'
  return undefined
}
