import type {
  HolderState,
  LockPage,
  LockState,
  QueueEntry,
  WaiterState,
} from '../contract/engine.ts'
import { type OwnerInfo, parseOwnerInfo } from '../contract/owner-info.ts'
import type { Runtime } from '../lease/runtime.ts'
import {
  checkInteger,
  checkObject,
  checkString,
  formatValue,
  MAX_NAME_BYTES,
} from '../options/options.ts'

/**
 * A cursor may hold the name that its page ended with, written in up to twice as many bytes, and
 * what each quorum on the way puts in front.
 */
const MAX_CURSOR_BYTES = 4 * MAX_NAME_BYTES

/** Which locks `names` goes through. */
export interface NamesOptions {
  /** Only names that start with this; all by default. */
  readonly prefix?: string | undefined
  /** About how many names a page holds: 1 to 10000, 100 by default. */
  readonly limit?: number | undefined
}

/** Which locks `list` returns. */
export interface ListOptions extends NamesOptions {
  /** Where the page before ended. */
  readonly cursor?: string | undefined
}

/** A holder, with what its process told of itself. */
export interface HolderReport extends Omit<HolderState, 'about'> {
  readonly about: OwnerInfo
}

/** A waiter, with what its process told of itself. */
export interface WaiterReport extends Omit<WaiterState, 'about'> {
  readonly about: OwnerInfo
}

/** A lock at one moment. */
export interface LockReport extends Omit<LockState, 'holders' | 'waiters'> {
  /** Who holds it. One without an identity is nobody: a minimum hold or a lock delay. */
  readonly holders: readonly HolderReport[]
  /** The first 100 in line order. */
  readonly waiters: readonly WaiterReport[]
}

/** Whom `forceRelease` breaks. */
export interface ForceReleaseOptions {
  /**
   * Only these of the holders, each by its `identity` or its `fence`, as `inspect` tells them. What
   * stays taken by nobody has a fence only. Everybody by default.
   */
  readonly only?: readonly (string | number)[] | undefined
}

/** What `forceRelease` did. */
export interface BreakReport {
  readonly name: string
  /** The holders that were broken, as they were seen right before. */
  readonly broken: readonly HolderReport[]
}

/** See `Holdfast.inspect`. */
export async function inspect(core: Runtime, name: string): Promise<LockReport | null> {
  core.assertOpen(name)
  const state = await core.withRetry(() => core.engine.inspect(name))
  if (state === null) return null
  const withAbout = <T extends { about: string }>(place: T) => ({
    ...place,
    about: parseOwnerInfo(place.about),
  })
  return { ...state, holders: state.holders.map(withAbout), waiters: state.waiters.map(withAbout) }
}

/** See `Holdfast.list`. */
export async function list(core: Runtime, options: ListOptions): Promise<LockPage> {
  checkObject('options', options)
  const { prefix = '', cursor, limit = 100 } = options
  checkString('prefix', prefix)
  if (cursor !== undefined) checkString('cursor', cursor, MAX_CURSOR_BYTES)
  checkInteger('limit', limit, 1, 10_000)
  core.assertOpen()
  const query = { prefix, limit, ...(cursor === undefined ? {} : { cursor }) }
  return await core.withRetry(() => core.engine.list(query))
}

/** See `Holdfast.names`. */
export async function* names(
  core: Runtime,
  options: NamesOptions,
): AsyncGenerator<string, void, undefined> {
  checkObject('options', options)
  const seen = new Set<string>()
  let cursor: string | undefined
  do {
    const page = await list(core, { ...options, ...(cursor === undefined ? {} : { cursor }) })
    for (const name of page.names) {
      if (seen.has(name)) continue
      seen.add(name)
      yield name
    }
    cursor = page.cursor
  } while (cursor !== undefined)
}

/**
 * See `Holdfast.forceRelease`. Each holder is broken by what no later one has: its identity, or the
 * fence of a grant that nobody holds any more.
 */
export async function forceRelease(
  core: Runtime,
  name: string,
  options: ForceReleaseOptions,
): Promise<BreakReport> {
  const meant = readOnly(options)
  const state = await inspect(core, name)
  if (state === null) return { name, broken: [] }
  const isMeant = ({ identity, fence }: HolderReport): boolean =>
    meant === undefined || meant.has(identity) || (fence > 0 && meant.has(fence))
  const asked = state.holders.filter(isMeant)
  const there = await Promise.all(asked.map((holder) => breakOff(core, state, holder)))
  return { name, broken: asked.filter((_, index) => there[index]) }
}

function readOnly(options: ForceReleaseOptions): ReadonlySet<string | number> | undefined {
  checkObject('options', options)
  const only: unknown = options.only
  if (only === undefined) return undefined
  if (!Array.isArray(only)) throw new TypeError(`only must be an array, got ${formatValue(only)}.`)
  for (const one of only as unknown[]) {
    if (typeof one === 'string' && one !== '') continue
    if (typeof one === 'number' && Number.isSafeInteger(one) && one > 0) continue
    throw new TypeError(`only must hold identities and fences, got ${formatValue(one)}.`)
  }
  return new Set(only as (string | number)[])
}

/** Breaks one hold; says whether it was there. */
export async function breakOff(
  core: Runtime,
  { name, kind, capacity }: LockReport,
  { identity, permits, fence }: Pick<HolderReport, 'identity' | 'permits' | 'fence'>,
): Promise<boolean> {
  const asked = { name, shape: { kind, capacity }, permits, settings: core.defaults }
  const place = {
    ...core.createEntry(asked),
    identity,
    minHoldMs: 0,
    lockDelayMs: 0,
    // What nobody holds any more has no identity to be told by.
    ...(identity === '' && fence > 0 ? { fence } : {}),
  }
  const broken = await core.releaseWithRetry(() => core.engine.release(place, { force: true }))
  if (broken) tellOwn(core, place)
  return broken
}

/** A lease of this Holdfast need not wait for its next renewal to hear of its end. */
function tellOwn(core: Runtime, { name, identity }: QueueEntry): void {
  for (const tended of core.scheduler.tended) {
    const { place } = tended
    if (place.identity === identity && place.name === name)
      tended.stands({ state: 'absent' }, core.clock.now())
  }
}
