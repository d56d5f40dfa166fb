import type { Claim, QueueEntry, Shape } from '../../core/contract/engine.ts'
import { withCapacity } from '../../core/contract/owner-info.ts'
import type { LockKeys } from './keys.ts'
import type { Script } from './script.ts'
import * as scripts from './scripts.generated.ts'

type ScriptArguments = readonly (string | number)[]

/** A script and what it is given. */
export interface ScriptCall {
  readonly script: Script
  readonly keys: readonly string[]
  readonly args: ScriptArguments
  /** The arguments instead, where a Cluster turns out to serve the lock at this server. */
  readonly argsFor?: (server: string) => ScriptArguments
  /** What the arguments tell the server of itself, see `Greetings.known`. */
  readonly known?: string | undefined
}

interface ServerTerms {
  readonly keepMs: number
  /** What is to be said of the server, see `Greetings.known`. */
  readonly known?: string | undefined
}

interface ClaimTerms extends ServerTerms {
  readonly notAfterMs: number
  readonly channel: string
}

interface ReleaseTerms extends ServerTerms {
  readonly force: boolean
  /** Of this process, where others of its places may wait for the lock. */
  readonly channel: string | undefined
}

/** How a kind of lock lies on the server, and by which scripts it is served. */
export interface Recipe {
  acquire(keys: LockKeys, claim: Claim, terms: ClaimTerms): ScriptCall
  release(keys: LockKeys, place: QueueEntry, terms: ReleaseTerms): ScriptCall
  renew(places: readonly { keys: LockKeys; place: QueueEntry }[], terms: ServerTerms): ScriptCall
}

/** One holder, whose identity is the plain key's value. */
const MUTEX: Recipe = {
  acquire: (keys, claim, terms) => ({
    script: scripts.acquire,
    keys: lineOf(keys),
    args: takeArguments(claim, terms),
  }),
  release: (keys, place, terms) => ({
    script: scripts.release,
    keys: lineOf(keys),
    args: leaveArguments(place, terms),
  }),
  renew: (places, { keepMs, known }) => ({
    script: scripts.renew,
    keys: places.flatMap(({ keys }) => lineOf(keys)),
    args: [keepMs, ...places.flatMap(({ place }) => renewalArguments(place)), ...behind(known)],
  }),
}

/** Any number of holders, each with its permits and its own lease. */
const PERMITS: Recipe = {
  acquire: (keys, claim, terms) => ({
    script: scripts.acquirePermits,
    keys: allOf(keys),
    args: [
      ...claimArguments(withOwnCapacity(claim), terms),
      shapeText(claim.shape),
      claim.permits,
      ...behind(terms.known),
    ],
  }),
  release: (keys, { identity, minHoldMs, shape, fence = 0 }, { keepMs, force, known }) => ({
    script: scripts.releasePermits,
    keys: allOf(keys),
    args: [identity, minHoldMs, keepMs, force ? 1 : 0, shapeText(shape), fence, ...behind(known)],
  }),
  renew: (places, { keepMs, known }) => ({
    script: scripts.renewPermits,
    keys: places.flatMap(({ keys }) => allOf(keys)),
    args: [
      keepMs,
      ...places.flatMap(({ place }) => [
        place.identity,
        place.ttlMs,
        place.waitTtlMs,
        place.fence ?? 0,
        shapeText(place.shape),
      ]),
      ...behind(known),
    ],
  }),
}

/** Of the kinds with permits only a semaphore has a capacity that may change. */
function withOwnCapacity(claim: Claim): Claim {
  const { shape, about } = claim
  if (shape.kind !== 'semaphore') return claim
  return { ...claim, about: withCapacity(about, shape.capacity) }
}

export function recipeOf({ kind }: Shape): Recipe {
  return kind === 'mutex' ? MUTEX : PERMITS
}

/** Every key of a lock, in the order in which the scripts name them. */
export function allOf(keys: LockKeys): string[] {
  return [...lineOf(keys), keys.holders, keys.leases]
}

function lineOf({ lock, fence, line, alive, places }: LockKeys): string[] {
  return [lock, fence, line, alive, places]
}

function behind(known: string | undefined): readonly string[] {
  return known === undefined ? [] : [known]
}

/** As few as can be: each costs the server and the client as much as the work of the script. */
function takeArguments(claim: Claim, terms: ClaimTerms): ScriptArguments {
  const { identity, ttlMs, lockDelayMs, minHoldMs, about, fence = 0 } = claim
  const aliveMs = Math.max(ttlMs + lockDelayMs, minHoldMs)
  const fenceMs = Math.max(terms.keepMs, aliveMs)
  const args: (string | number)[] = [
    identity,
    terms.notAfterMs,
    ttlMs,
    aliveMs,
    fenceMs,
    `${lockDelayMs} ${withLives(about, aliveMs, fenceMs)}`,
    waitingTerms(claim, terms),
  ]
  if (terms.known !== undefined) args.push(fence, minHoldMs, terms.known)
  else if (minHoldMs > 0) args.push(fence, minHoldMs)
  else if (fence > 0) args.push(fence)
  return args
}

let lastAbout = { about: '', aliveMs: 0, fenceMs: 0, text: '' }

/**
 * The text about a holder, and in front of it for how long the lock's key and its fence live after
 * each renewal: should the key lose its TTL, that tells when the lease ends. It stays JSON that
 * every version reads. The last text is kept, as with `waitingTerms`.
 */
function withLives(about: string, aliveMs: number, fenceMs: number): string {
  const last = lastAbout
  if (last.about === about && last.aliveMs === aliveMs && last.fenceMs === fenceMs) return last.text
  const lives = `{"ms":[${aliveMs},${fenceMs}]`
  let text = about
  if (about === '') text = `${lives}}`
  else if (about.startsWith('{"')) text = `${lives},${about.slice(1)}`
  lastAbout = { about, aliveMs, fenceMs, text }
  return text
}

let lastTerms = { grantTtlMs: 0, waitTtlMs: 0, wait: false, channel: '', text: '' }

/** The last text is kept: mostly the next one is the same, and to put it together takes time. */
function waitingTerms(
  { grantTtlMs, waitTtlMs, wait, ticket }: Claim,
  { channel }: ClaimTerms,
): string {
  const last = lastTerms
  const isSame =
    ticket === undefined &&
    last.channel === channel &&
    last.wait === wait &&
    last.grantTtlMs === grantTtlMs &&
    last.waitTtlMs === waitTtlMs
  if (isSame) return last.text
  const text = `${grantTtlMs} ${waitTtlMs} ${wait ? 1 : 0} ${ticket ?? '-'} ${channel}`
  if (ticket === undefined) lastTerms = { grantTtlMs, waitTtlMs, wait, channel, text }
  return text
}

function leaveArguments(
  place: QueueEntry,
  { keepMs, force, channel, known }: ReleaseTerms,
): ScriptArguments {
  const { identity, minHoldMs, lockDelayMs, fence = 0 } = place
  if (known !== undefined) {
    return [identity, keepMs, force ? 1 : 0, minHoldMs, lockDelayMs, fence, known]
  }
  if (force || minHoldMs > 0 || lockDelayMs > 0) {
    return [identity, keepMs, force ? 1 : 0, minHoldMs, lockDelayMs, fence]
  }
  return channel === undefined ? [identity, keepMs] : [identity, keepMs, channel]
}

function claimArguments(claim: Claim, terms: ClaimTerms): ScriptArguments {
  return [
    claim.identity,
    claim.ttlMs,
    claim.grantTtlMs,
    claim.waitTtlMs,
    claim.lockDelayMs,
    claim.minHoldMs,
    terms.keepMs,
    terms.notAfterMs,
    claim.wait ? 1 : 0,
    claim.ticket ?? '',
    terms.channel,
    claim.about,
    claim.fence ?? 0,
  ]
}

function renewalArguments(place: QueueEntry): ScriptArguments {
  const { identity, ttlMs, waitTtlMs, lockDelayMs, minHoldMs, fence = 0 } = place
  return [identity, ttlMs, waitTtlMs, lockDelayMs, minHoldMs, fence]
}

function shapeText({ kind, capacity }: Shape): string {
  return `${kind} ${capacity}`
}
