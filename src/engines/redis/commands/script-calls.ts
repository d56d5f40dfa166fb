import { claimedTicket } from '../../../core/contract/compatibility.ts'
import type { Claim, QueueEntry, Shape } from '../../../core/contract/engine.ts'
import { withCapacity } from '../../shared/stored-capacity.ts'
import type { Script } from '../script.ts'
import * as scripts from '../scripts.generated.ts'
import type { LockKeys } from './keys.ts'

type ScriptArguments = readonly (string | number)[]

export interface ScriptCall {
  readonly script: Script
  readonly keys: readonly string[]
  readonly args: ScriptArguments
  /** Rebuilds `args` for the Cluster node that the call is routed to. */
  readonly argsFor?: (server: string, asking: boolean) => ScriptArguments
}

interface CallContext {
  readonly fenceTtlMs: number
  /** See `Handshakes.recoveryArgument`. */
  readonly recovery?: string | undefined
}

interface AcquireContext extends CallContext {
  readonly notAfterMs: number
  readonly channel: string
}

interface RenewContext extends CallContext {
  /** This engine's channel, if any of the entries is one of its waiters. */
  readonly channel?: string | undefined
}

interface ReleaseContext extends CallContext {
  readonly force: boolean
  /** This engine's channel, if it has waiters that could be granted the lock. */
  readonly channel: string | undefined
}

/** Builds the script calls for one storage format. The Lua headers document the arguments. */
export interface LockScripts {
  acquire(keys: LockKeys, claim: Claim, context: AcquireContext): ScriptCall
  release(keys: LockKeys, entry: QueueEntry, context: ReleaseContext): ScriptCall
  renew(
    entries: readonly { keys: LockKeys; entry: QueueEntry }[],
    context: RenewContext,
  ): ScriptCall
}

/** A single holder, whose identity is the value of the lock key. */
const MUTEX: LockScripts = {
  acquire: (keys, claim, context) => ({
    script: scripts.acquire,
    keys: mutexCallKeys(keys),
    args: mutexAcquireArguments(claim, context),
  }),
  release: (keys, entry, context) => ({
    script: scripts.release,
    keys: mutexCallKeys(keys),
    args: mutexReleaseArguments(entry, context),
  }),
  renew: (entries, { channel = '', fenceTtlMs, recovery }) => ({
    script: scripts.renew,
    keys: withMark(
      entries.flatMap(({ keys }) => mutexKeys(keys)),
      entries[0]?.keys,
    ),
    args: [
      fenceTtlMs,
      channel,
      ...entries.flatMap(({ entry }) => mutexRenewArguments(entry)),
      ...optional(recovery),
    ],
  }),
}

/** Any number of holders, each with its own permits and lease. */
const PERMITS: LockScripts = {
  acquire: (keys, claim, context) => ({
    script: scripts.acquirePermits,
    keys: withMark(allKeys(keys), keys),
    args: [
      claim.identity,
      claim.ttlMs,
      claim.grantTtlMs,
      claim.waitTtlMs,
      claim.lockDelayMs,
      claim.minHoldMs,
      context.fenceTtlMs,
      context.notAfterMs,
      claim.wait ? 1 : 0,
      claimedTicket(claim) ?? '',
      context.channel,
      ownerInfoOf(claim),
      claim.fence ?? 0,
      formatShape(claim.shape),
      claim.permits,
      ...optional(context.recovery),
    ],
  }),
  release: (
    keys,
    { identity, minHoldMs, shape, permits, fence = 0 },
    { fenceTtlMs, force, recovery },
  ) => ({
    script: scripts.releasePermits,
    keys: withMark(allKeys(keys), keys),
    args: [
      identity,
      minHoldMs,
      fenceTtlMs,
      force ? 1 : 0,
      formatShape(shape),
      fence,
      ...(recovery === undefined ? [] : [recovery, permits]),
    ],
  }),
  renew: (entries, { channel = '', fenceTtlMs, recovery }) => ({
    script: scripts.renewPermits,
    keys: withMark(
      entries.flatMap(({ keys }) => allKeys(keys)),
      entries[0]?.keys,
    ),
    args: [
      fenceTtlMs,
      channel,
      ...entries.flatMap(({ entry }) => [
        entry.identity,
        entry.ttlMs,
        entry.waitTtlMs,
        entry.fence ?? 0,
        formatShape(entry.shape),
      ]),
      ...optional(recovery),
    ],
  }),
}

/** A semaphore is the only kind whose capacity can change, so its entries store their own. */
function ownerInfoOf({ shape, about }: Claim): string {
  return shape.kind === 'semaphore' ? withCapacity(about, shape.capacity) : about
}

export function scriptsFor({ kind }: Shape): LockScripts {
  return kind === 'mutex' ? MUTEX : PERMITS
}

/** All keys of a lock, in KEYS order. */
export function allKeys(keys: LockKeys): string[] {
  return [...mutexKeys(keys), keys.holders, keys.leases]
}

function mutexKeys({ lock, fence, queue, alive, entries }: LockKeys): string[] {
  return [lock, fence, queue, alive, entries]
}

/** A literal, because appending the mark would reallocate the array on every call. */
function mutexCallKeys(keys: LockKeys): string[] {
  const { lock, fence, queue, alive, entries, mark } = keys
  return mark === undefined ? mutexKeys(keys) : [lock, fence, queue, alive, entries, mark]
}

function withMark(list: string[], keys: LockKeys | undefined): string[] {
  if (keys?.mark !== undefined) list.push(keys.mark)
  return list
}

function optional(value: string | undefined): readonly string[] {
  return value === undefined ? [] : [value]
}

/** Packs and omits arguments, because passing them costs as much as running the fast path. */
function mutexAcquireArguments(claim: Claim, context: AcquireContext): ScriptArguments {
  const { identity, ttlMs, lockDelayMs, minHoldMs, fence = 0 } = claim
  const keyTtlMs = Math.max(ttlMs + lockDelayMs, minHoldMs)
  const fenceMs = Math.max(context.fenceTtlMs, keyTtlMs)
  const args: (string | number)[] = [
    identity,
    context.notAfterMs,
    ttlMs,
    keyTtlMs,
    fenceMs,
    formatDelayAndOwner(claim, keyTtlMs, fenceMs),
    formatWaitOptions(claim, context),
  ]
  if (context.recovery !== undefined) args.push(fence, minHoldMs, context.recovery)
  else if (minHoldMs > 0) args.push(fence, minHoldMs)
  else if (fence > 0) args.push(fence)
  return args
}

let lastOwner = { about: '', lockDelayMs: 0, keyTtlMs: 0, fenceMs: 0, text: '' }

/** Caches the last result, which also lets a batch compare the arguments by reference. */
function formatDelayAndOwner(
  { about, lockDelayMs }: Claim,
  keyTtlMs: number,
  fenceMs: number,
): string {
  const last = lastOwner
  const isSame =
    last.about === about &&
    last.lockDelayMs === lockDelayMs &&
    last.keyTtlMs === keyTtlMs &&
    last.fenceMs === fenceMs
  if (isSame) return last.text
  const text = `${lockDelayMs} ${withTtls(about, keyTtlMs, fenceMs)}`
  lastOwner = { about, lockDelayMs, keyTtlMs, fenceMs, text }
  return text
}

/**
 * Adds the TTLs of the lock key and the fence key to the owner info, so that scripts can
 * reconstruct a lost TTL. The result is still JSON that every version can read.
 */
function withTtls(about: string, keyTtlMs: number, fenceMs: number): string {
  const ttls = `{"ms":[${keyTtlMs},${fenceMs}]`
  if (about === '') return `${ttls}}`
  return about.startsWith('{"') ? `${ttls},${about.slice(1)}` : about
}

let lastWaitOptions = { grantTtlMs: 0, waitTtlMs: 0, wait: false, channel: '', text: '' }

/** Caches the last result, since consecutive acquires usually have the same options. */
function formatWaitOptions(claim: Claim, { channel }: AcquireContext): string {
  const { grantTtlMs, waitTtlMs, wait } = claim
  const ticket = claimedTicket(claim)
  const last = lastWaitOptions
  const isSame =
    ticket === undefined &&
    last.channel === channel &&
    last.wait === wait &&
    last.grantTtlMs === grantTtlMs &&
    last.waitTtlMs === waitTtlMs
  if (isSame) return last.text
  const text = `${grantTtlMs} ${waitTtlMs} ${wait ? 1 : 0} ${ticket ?? '-'} ${channel}`
  if (ticket === undefined) lastWaitOptions = { grantTtlMs, waitTtlMs, wait, channel, text }
  return text
}

function mutexReleaseArguments(
  entry: QueueEntry,
  { fenceTtlMs, force, channel, recovery }: ReleaseContext,
): ScriptArguments {
  const { identity, minHoldMs, lockDelayMs, fence = 0 } = entry
  if (recovery !== undefined) {
    return [
      identity,
      fenceTtlMs,
      force ? 1 : (channel ?? 0),
      minHoldMs,
      lockDelayMs,
      fence,
      recovery,
    ]
  }
  if (force || minHoldMs > 0 || lockDelayMs > 0) {
    return [identity, fenceTtlMs, force ? 1 : 0, minHoldMs, lockDelayMs, fence]
  }
  return channel === undefined ? [identity, fenceTtlMs] : [identity, fenceTtlMs, channel]
}

function mutexRenewArguments(entry: QueueEntry): ScriptArguments {
  const { identity, ttlMs, waitTtlMs, lockDelayMs, minHoldMs, fence = 0 } = entry
  return [identity, ttlMs, waitTtlMs, lockDelayMs, minHoldMs, fence]
}

function formatShape({ kind, capacity }: Shape): string {
  return `${kind} ${capacity}`
}
