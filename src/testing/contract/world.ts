import { strict as assert } from 'node:assert'
import { randomBytes } from 'node:crypto'
import type { Clock } from '../../core/contract/clock.ts'
import {
  type Absent,
  ALL,
  type Engine,
  type EntryStatus,
  type Guarantees,
  type Held,
  type HolderState,
  type Kind,
  type QueueEntry,
  type Shape,
  type Waiting,
} from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import type { Timing } from '../time-window.ts'

/** Engines over one store, and the time they run in. A fresh one is started for every test. */
export interface World {
  /** Another engine on the same store: to the store it is another process. */
  engine(): Promise<Engine>
  /** The clock of the engines. */
  readonly clock: Clock
  /** Lets this much time go by: at once where time is simulated. */
  advance(ms: number): Promise<void>
  /** Lets time go by until the condition is true; throws when that takes too long. */
  settle(condition: () => boolean | Promise<boolean>): Promise<void>
  /**
   * The answer to the next call on this engine is lost after the store has carried it out. The call
   * then succeeds all the same, or rejects with an EngineError. Leave it out where it cannot be
   * done.
   */
  loseReply?(engine: Engine): Promise<void>
  /** Closes every engine. */
  stop(): Promise<void>
}

/** What the properties need of a test runner; those of Vitest and `node:test` fit. */
export interface TestRunner {
  /** Groups tests. */
  readonly describe: (title: string, body: () => void) => unknown
  /** Declares one test. */
  readonly it: (title: string, body: (context: TestContext) => Promise<void>) => unknown
}

/** What a test runner hands to a test. */
export interface TestContext {
  /** Ends the test as skipped; the note says what is missing. */
  skip(note?: string): unknown
}

/** Guarantees without which a property means nothing. */
export interface Needs {
  readonly kinds?: readonly Kind[]
  readonly fifo?: true
  readonly push?: true
  readonly fence?: true
  readonly loseReply?: true
}

/** Where a group of properties is declared. */
export interface Suite {
  /** Groups tests. */
  readonly describe: (title: string, body: () => void) => unknown
  readonly property: (
    title: string,
    needs: Needs,
    body: (world: World, timing: PropertyTiming) => Promise<void>,
  ) => void
}

/** For properties whose steps race a short TTL. */
interface PropertyTiming extends Pick<Timing, 'openWindow'> {
  /** `SHORT_MS`, lengthened after each missed window. */
  readonly shortMs: number
}

/** A way to use a lock as an exclusive one. */
export interface Form {
  readonly title: string
  readonly shape: Shape
  readonly permits: number
}

/** The four exclusive locks: what holds of a mutex holds of each. */
export const EXCLUSIVE: readonly Form[] = [
  { title: 'mutex', shape: { kind: 'mutex', capacity: 1 }, permits: 1 },
  { title: 'semaphore of one', shape: { kind: 'semaphore', capacity: 1 }, permits: 1 },
  { title: 'write lock', shape: { kind: 'read-write', capacity: ALL }, permits: ALL },
  { title: 'election', shape: { kind: 'election', capacity: 1 }, permits: 1 },
]

/** A semaphore of three: the smallest where places of different weight can block each other. */
export const THREE: Shape = { kind: 'semaphore', capacity: 3 }

/** A read-write lock. */
export const READ_WRITE: Shape = { kind: 'read-write', capacity: ALL }

/** A life that tests wait for: long enough for a slow machine, short enough for many tests. */
export const SHORT_MS = 240

/** A life that no test outlives. */
export const LONG_MS = 60_000

/** A name that nobody used before. */
export function freshName(): string {
  return `contract:${randomBytes(8).toString('hex')}`
}

/** A place with a fresh identity. Unless told otherwise: a mutex, and a long life. */
export function place(name: string, details: Partial<QueueEntry> = {}): QueueEntry {
  return {
    name,
    shape: { kind: 'mutex', capacity: 1 },
    permits: 1,
    identity: randomBytes(16).toString('hex'),
    ttlMs: LONG_MS,
    waitTtlMs: LONG_MS,
    grantTtlMs: LONG_MS,
    minHoldMs: 0,
    lockDelayMs: 0,
    about: '',
    ...details,
  }
}

/** Makes places of one fresh name and one form. */
export function placesOf(form: Form): (details?: Partial<QueueEntry>) => QueueEntry {
  const name = freshName()
  return (details) => place(name, { shape: form.shape, permits: form.permits, ...details })
}

/** Several processes. */
export async function processes(world: World, count: number): Promise<Engine[]> {
  return await Promise.all(Array.from({ length: count }, () => world.engine()))
}

/** Asks for a grant at once. */
export async function attempt(engine: Engine, place: QueueEntry): Promise<Held | Absent> {
  const standing = await engine.acquire({ ...place, wait: false })
  assert.notEqual(standing.state, 'waiting', 'a place that would not wait stands in the line')
  return standing as Held | Absent
}

/** Joins the line, or is granted. */
export async function join(engine: Engine, place: QueueEntry): Promise<EntryStatus> {
  return await engine.acquire({ ...place, wait: true })
}

/** Takes what must be free. */
export async function take(engine: Engine, place: QueueEntry): Promise<Held> {
  return asHeld(await join(engine, place))
}

/** Waits for what must be taken. */
export async function queue(engine: Engine, place: QueueEntry): Promise<Waiting> {
  return asWaiting(await join(engine, place))
}

/** Renews one place, which also says where it stands; again where a slow machine got no answer. */
export async function look(engine: Engine, place: QueueEntry, tries = 5): Promise<EntryStatus> {
  const answer = await engine.renew([place]).catch((error: unknown) => {
    if (error instanceof EngineError && error.transient && tries > 1) return undefined
    throw error
  })
  if (answer === undefined) return await look(engine, place, tries - 1)
  const [standing, ...others] = answer
  assert.deepEqual(others, [], 'more standings than places')
  assert.ok(standing !== undefined, 'fewer standings than places')
  if (standing.state === 'unknown') throw standing.error
  return standing
}

export function asHeld(standing: EntryStatus): Held {
  assert.equal(standing.state, 'held')
  return standing as Held
}

export function asWaiting(standing: EntryStatus): Waiting {
  assert.equal(standing.state, 'waiting')
  return standing as Waiting
}

export function asAbsent(standing: EntryStatus): Absent {
  assert.equal(standing.state, 'absent')
  return standing as Absent
}

/** Looks again and again, as a waiter without pushes does, until the place is granted. */
export async function untilHeld(world: World, engine: Engine, place: QueueEntry): Promise<Held> {
  let standing: EntryStatus | undefined
  await world.settle(async () => {
    standing = await join(engine, place)
    return standing.state === 'held'
  })
  return standing as Held
}

/**
 * Waits on from a standing as a caller does: looks when it is told to, when its last standing said
 * so, and no more than three times while it counts as alive.
 */
export async function patiently(
  world: World,
  engine: Engine,
  place: QueueEntry,
  from: EntryStatus,
): Promise<Held> {
  const { clock } = world
  const { signal } = new AbortController()
  let standing = from
  let dueMs = Number.POSITIVE_INFINITY
  const stands = (now: EntryStatus) => {
    standing = now
    if (now.state !== 'waiting') return
    dueMs = clock.now() + Math.min(now.lookMs, place.waitTtlMs / 3)
  }
  let hints = 0
  const listening = async () => {
    while (standing.state !== 'held') {
      const news = await engine.wait(place, signal)
      if (news.state === 'held') standing = news
      hints += 1
      dueMs = clock.now()
    }
  }
  stands(standing)
  // Ends with the engine, at the latest.
  listening().catch(() => undefined)
  await world.settle(async () => {
    if (standing.state !== 'held' && clock.now() >= dueMs) {
      const before = hints
      stands(await look(engine, place))
      // A hint that overtook the answer may tell of what the answer does not know yet.
      if (hints > before) dueMs = clock.now()
    }
    return standing.state === 'held'
  })
  return standing as Held
}

/** Tries again and again, never joining the line, until the place is granted. */
export async function untilTaken(world: World, engine: Engine, place: QueueEntry): Promise<Held> {
  let standing: EntryStatus | undefined
  await world.settle(async () => {
    standing = await attempt(engine, place)
    return standing.state === 'held'
  })
  return standing as Held
}

/** Like `world.settle`, but an error is final even in a world that would poll again after one. */
export async function poll(world: World, condition: () => Promise<boolean>): Promise<void> {
  let latest: Promise<boolean> | undefined
  await world.settle(() => {
    latest = condition()
    return latest.catch(() => true)
  })
  await latest
}

/** Lets time go by until a promise has settled, and gives its outcome. */
export async function outcome<T>(world: World, promise: Promise<T>): Promise<T> {
  let over = false
  const done = () => {
    over = true
  }
  promise.then(done, done)
  await world.settle(() => over)
  return await promise
}

async function untilGranted(
  engine: Engine,
  place: QueueEntry,
  signal: AbortSignal,
): Promise<EntryStatus> {
  let standing = await engine.wait(place, signal)
  // Hints to look are news too, and may come whenever the line moved.
  while (standing.state !== 'held') standing = await engine.wait(place, signal)
  return standing
}

/** Listens for the grant of a place that waits, and for nothing else. */
export function listen(
  engine: Engine,
  place: QueueEntry,
  signal: AbortSignal = new AbortController().signal,
): Promise<EntryStatus> {
  const news = untilGranted(engine, place, signal)
  // A test that fails before it asks for the news must not fail a second time for them.
  news.catch(() => undefined)
  return news
}

/** The holders of a lock that have an identity: what stays taken by nobody has none. */
export async function holders(engine: Engine, name: string): Promise<HolderState[]> {
  const state = await engine.inspect(name)
  return state === null ? [] : state.holders.filter((holder) => holder.identity !== '')
}

/** The first guarantee that a property needs and an engine lacks. */
export function missing(needs: Needs, has: Guarantees): string | undefined {
  for (const kind of needs.kinds ?? []) {
    if (!has.kinds.includes(kind)) return `kind ${kind}`
  }
  if (needs.fifo === true && !has.fifo) return 'fifo'
  if (needs.push === true && !has.push) return 'push'
  if (needs.fence === true && !has.fence) return 'fence'
  return undefined
}
