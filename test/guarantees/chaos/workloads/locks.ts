import type { Holdfast, Lock } from 'holdfast'
import type { LeaseTerms } from '../history.ts'
import type { Call } from '../worker/call.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'

interface Options {
  readonly kind: 'mutex' | 'handover' | 'semaphore' | 'read-write' | 'election' | 'all'
  readonly ttlMs: number
  readonly renew: boolean
  readonly lockDelayMs: number
  readonly isFifo: boolean
  readonly isShared: boolean
}

/** Every kind of lock, through each way to acquire it. */
export const workload: Workload<Options> = {
  instances: 6,

  draw(random, { features, ttlsMs, index }) {
    const exclusive = ['mutex', 'handover', 'election', 'all'] as const
    const shared = features.includes('permits') ? (['semaphore', 'read-write'] as const) : []
    const [kind, ttlMs] = [[...exclusive, ...shared][index] ?? 'mutex', random.pick(ttlsMs)]
    return {
      kind,
      ttlMs,
      renew: random.chance(0.8),
      lockDelayMs: ttlMs < 10_000 && random.chance(0.3) ? 1000 : 0,
      isFifo: features.includes('fifo') && kind !== 'handover' && kind !== 'all',
      isShared: ttlMs > 10_000,
    }
  },

  run: (client, options) =>
    client.repeat(() => step(client, options), {
      tasks: options.kind === 'handover' ? 4 : options.ttlMs > 10_000 ? 3 : 1,
    }),
}

function step(client: Client, options: Options): Promise<void> {
  const { random, holdfast, settings } = client
  const { renew, lockDelayMs, isFifo } = options
  // As in a partial rollout, callers without handover compete for the same lock.
  const kind = options.kind === 'handover' && random.chance(0.25) ? 'mutex' : options.kind
  const name = client.lockName(options.ttlMs)
  // Every other deployment shortens the TTL and raises the capacity.
  const isChanged = settings.deployment.revision % 2 === 1
  const ttlMs =
    isChanged && options.ttlMs <= 10_000 ? Math.max(500, options.ttlMs / 2) : options.ttlMs
  const capacity = { semaphore: isChanged ? 4 : 3, 'read-write': 1000 }[kind as string] ?? 1
  const permits = random.pick([1, 1, kind === 'semaphore' ? 2 : 1, capacity])
  const limit = ttlMs <= 10_000 && random.chance(0.3) ? { maxHoldMs: 5000 } : {}
  const terms: LeaseTerms = { ttlMs, renew, permits, capacity, isFifo, ...limit }
  const leaseOptions = {
    ttlMs,
    renew,
    lockDelayMs,
    ...limit,
    ...(kind === 'semaphore' && { permits }),
  }
  const timeoutMs = ttlMs > 10_000 ? random.pick([1000, 20_000]) : 15_000
  const waiting = { ...leaseOptions, timeoutMs, throughOutages: random.chance(0.7) }
  const lock = lockOf(holdfast, kind, name, terms)
  const method = kind === 'election' ? 'acquire' : random.pick(['run', 'run', 'tryRun', 'acquire'])
  const held = { ...terms, reusesGrant: kind === 'handover' }
  // A lease is handed over only within 100 ms of its grant.
  const workMs = kind === 'handover' && random.chance(0.8) ? 10 : client.workMs(ttlMs)

  const body = async (call: Call): Promise<unknown> => {
    if (method === 'run') return await lock.run((lease) => call.hold(lease, held, workMs), waiting)
    if (method === 'tryRun') {
      const outcome = await lock.tryRun((lease) => call.hold(lease, held, workMs), leaseOptions)
      // `all` can also be refused by its other lock.
      return outcome.ran || call.refuse(kind === 'all' ? undefined : outcome.reason)
    }
    const lease = await lock.acquire(waiting)
    await call.hold(lease, held, workMs)
    return (await lease.release()) ? 'released' : 'ended'
  }
  const input = method === 'tryRun' ? undefined : { timeoutMs }
  return client.call(`${kind}.${method}`, name, body, input)
}

function lockOf(
  holdfast: Holdfast,
  kind: Options['kind'],
  name: string,
  { permits, capacity = 1 }: LeaseTerms,
): Pick<Lock, 'run' | 'tryRun' | 'acquire'> {
  switch (kind) {
    case 'semaphore':
      return holdfast.semaphore(name, { capacity })
    case 'read-write':
      return holdfast.readWriteLock(name)[permits === capacity ? 'write' : 'read']
    case 'election':
      return { acquire: (options: object) => holdfast.election(name).campaign(options) } as never
    case 'all':
      return holdfast.all([name, `${name}:other`]) as unknown as Lock
    default:
      return holdfast.mutex(name, { handover: kind === 'handover' })
  }
}
