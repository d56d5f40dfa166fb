import {
  connect,
  createHoldfast,
  type Holdfast,
  type HoldfastError,
  type HoldfastEvents,
  type Lease,
} from 'holdfast'
import { type RedisUrlOptions, redis } from 'holdfast/redis'
import { createCluster, createSentinel } from 'redis'
import { Failures } from '../../../support/load/failures.ts'
import type { RunningCluster } from '../../../support/servers/cluster.ts'
import type { RunningSentinel } from '../../../support/servers/sentinel.ts'
import { until } from '../../../support/until.ts'

type Options = NonNullable<Parameters<typeof connect>[1]>

/** A Holdfast and the events it emitted, each as "name: lock: detail". */
export interface Observed {
  readonly holdfast: Holdfast
  readonly events: string[]
  close(): Promise<void>
}

/** The ways to reach several servers; a URL is served by ioredis. */
export const clientKinds = ['a URL', 'node-redis'] as const
export type ClientKind = (typeof clientKinds)[number]

export async function openSentinel(
  clientKind: ClientKind,
  group: RunningSentinel,
  options: Options = {},
): Promise<Observed> {
  if (clientKind === 'a URL') {
    const hosts = group.addresses.map(({ host, port }) => `${host}:${port}`).join(',')
    return listen(await connect(`redis+sentinel://${hosts}/${group.name}`, options))
  }
  const sentinelRootNodes = group.addresses.map((address) => ({ ...address }))
  const client = createSentinel({ name: group.name, sentinelRootNodes })
  return await connected(listen(over(client, options)))
}

export async function openCluster(
  clientKind: ClientKind,
  cluster: RunningCluster,
  options: Options = {},
): Promise<Observed> {
  if (clientKind === 'a URL') {
    const hosts = cluster.addresses.map(({ host, port }) => `${host}:${port}`).join(',')
    return listen(await connect(`redis+cluster://${hosts}`, options))
  }
  const rootNodes = cluster.addresses.map(({ host, port }) => ({ url: `redis://${host}:${port}` }))
  return await connected(listen(over(createCluster({ rootNodes }), options)))
}

/**
 * Waits until a Holdfast reaches its servers, as `connect` does. Without that, the first call of a
 * test gives up after `commandTimeoutMs`, which a busy machine may need to connect.
 */
async function connected(one: Observed): Promise<Observed> {
  const reached = async () => await one.holdfast.inspect('anything').then(() => true)
  await until(reached, { what: 'a connection' })
  return one
}

function over(client: Parameters<typeof redis>[0], options: Options): Holdfast {
  const { prefix, replicas, commandTimeoutMs, afterFailover, ...rest } =
    options as RedisUrlOptions & Options
  const own = {
    afterFailover,
    ...(prefix === undefined ? {} : { prefix }),
    ...(replicas === undefined ? {} : { replicas }),
    ...(commandTimeoutMs === undefined ? {} : { commandTimeoutMs }),
  }
  return createHoldfast({ ...rest, engine: redis(client, own) })
}

function listen(holdfast: Holdfast): Observed {
  const events: string[] = []
  const note = <K extends keyof HoldfastEvents>(
    event: K,
    detail: (event: HoldfastEvents[K]) => string,
  ) => holdfast.on(event, (each) => events.push(`${event}: ${detail(each)}`))
  note('waiting', ({ name }) => name)
  note('granted', ({ lease }) => lease.name)
  note('jeopardy', ({ lease, error }) => `${lease.name}: ${error.message}`)
  note('secured', ({ lease }) => lease.name)
  note('lost', ({ lease, error }) => `${lease.name}: ${error.reason}`)
  note('error', ({ name, error }) => `${name}: ${String(error)}`)
  return { holdfast, events, close: () => holdfast.close() }
}

/** Counts grants that overlap a lease which its holder still considers held. */
export class OverlapChecker {
  overlaps = 0
  readonly failures = new Failures()
  readonly fences: number[] = []
  readonly #inside = new Set<Lease>()

  /** Repeatedly acquires the lock and holds it briefly, until `stop` is aborted. */
  async compete(holdfast: Holdfast, name: string, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      try {
        await this.#visit(await holdfast.mutex(name).acquire({ timeoutMs: 2000 }))
      } catch (error) {
        this.failures.add(error)
        // A test that failed before aborting `stop` has closed the instance.
        if ((error as HoldfastError).code === 'HOLDFAST_CLOSED') return
      }
    }
  }

  async #visit(lease: Lease): Promise<void> {
    if ([...this.#inside].some(({ held }) => held)) this.overlaps += 1
    this.fences.push(lease.fence)
    this.#inside.add(lease)
    await new Promise((resolve) => setTimeout(resolve, 5))
    this.#inside.delete(lease)
    await lease.release()
  }

  /** How often a fencing token was not higher than the previous one. */
  get regressions(): number {
    return this.fences.filter((fence, at) => at > 0 && fence <= (this.fences[at - 1] ?? 0)).length
  }
}
