import { createHash } from 'node:crypto'
import { acquire } from '../../core/acquire/acquire.ts'
import { acquireAndStart } from '../../core/acquire/start.ts'
import type { QueueEntry, Shape } from '../../core/contract/engine.ts'
import { AcquireTimeoutError } from '../../core/contract/errors.ts'
import { Lease } from '../../core/lease/lease.ts'
import type { Runtime } from '../../core/lease/runtime.ts'
import { WRAPPED_TICKS } from '../../core/lease/start-gate.ts'
import { acquireAll } from '../../core/locks/all-attempt.ts'
import { AllLease } from '../../core/locks/all-lease.ts'
import type { LockRequest } from '../../core/locks/lock.ts'
import { checkName, formatValue, leaseSettings } from '../../core/options/options.ts'

const MUTEX: Shape = { kind: 'mutex', capacity: 1 }

/** Which locks are asked for. */
export interface Wanted {
  readonly resources: readonly string[]
  readonly duration: number
  /** Whether they renew themselves. */
  readonly renew: boolean
}

/** Locks that were taken. */
export interface Taken {
  readonly value: string
  readonly leases: readonly Lease[]
}

/**
 * Acquires all resources or none, and calls `start` while they are valid. Resolves to `null` if the
 * timeout passed first. The result is wrapped, so that a promise from `start` is not awaited.
 */
export async function take<T>(
  core: Runtime,
  wanted: Wanted,
  timeoutMs: number,
  start: (taken: Taken) => T,
): Promise<{ readonly started: T } | null> {
  const until = core.clock.now() + timeoutMs
  const limits = { timeoutMs, until, signal: undefined }
  let value = ''
  try {
    return await acquireAndStart(core, {
      ...limits,
      ticks: WRAPPED_TICKS,
      acquire: (leftMs): Promise<unknown> => {
        // A value is never used twice: what a lost reply left behind is released by it.
        value = core.random.identity()
        const asks = asksFor(core, wanted, value)
        const [only] = asks
        if (only === undefined || asks.length > 1) return acquireAll(core, asks, limits)
        const place = core.createEntry(only)
        return acquire(core, { ...limits, timeoutMs: leftMs, place, keeping: only.settings })
      },
      start: (answer) => {
        if (answer instanceof Lease) return { started: start({ value, leases: [answer] }) }
        return answer instanceof AllLease
          ? { started: start({ value, leases: answer.leases }) }
          : null
      },
    })
  } catch (error) {
    if (error instanceof AcquireTimeoutError) return null
    throw error
  }
}

/** The places of a lock with this value, one for each resource. */
export function placesFor(core: Runtime, wanted: Wanted, value: string): readonly QueueEntry[] {
  return asksFor(core, wanted, value).map((ask) => core.createEntry(ask))
}

/** In the order of the names, which is the same for everybody. */
function asksFor(
  core: Runtime,
  { resources, duration, renew }: Wanted,
  value: string,
): LockRequest[] {
  // A string would be taken letter by letter.
  if (!Array.isArray(resources)) {
    throw new TypeError(`resources must be an array of names, got ${formatValue(resources)}.`)
  }
  if (resources.length === 0) throw new RangeError('resources must name at least one resource.')
  for (const name of resources) checkName(name)
  const names = [...new Set<string>(resources)].sort()
  const settings = leaseSettings({ ttlMs: duration, renew }, core.defaults)
  return names.map((name) => ({
    name,
    shape: MUTEX,
    permits: 1,
    settings,
    identity: names.length === 1 ? value : derive(value, name),
  }))
}

/**
 * The identities of one acquisition differ, as pushes are told apart by them; they follow from the
 * value, so that the lock can be released by it.
 */
function derive(value: string, name: string): string {
  return createHash('sha256').update(`${value}\0${name}`).digest('hex').slice(0, 32)
}
