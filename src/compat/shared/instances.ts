import { EngineError, HoldfastError } from '../../core/contract/errors.ts'
import type { Holdfast } from '../../core/holdfast.ts'
import { waitAtMost } from '../../core/timing/timeout.ts'
import { QuorumEngine } from '../../engines/quorum/engine.ts'
import { quorum } from '../../engines/quorum/index.ts'
import type { RedisClient } from '../../engines/redis/index.ts'
import { createHoldfast } from '../../slim/index.ts'
import { ClientEndedError, ClientEngine } from './client-engine.ts'

interface SharedHoldfast {
  readonly clients: readonly RedisClient[]
  readonly engines: readonly ClientEngine[]
  readonly holdfast: Holdfast
}

const instances = new WeakMap<RedisClient, SharedHoldfast[]>()

/**
 * Returns the Holdfast that all locks on these clients share, so that they also share connections.
 * Several clients form a quorum. Throws TypeError or RangeError for invalid clients.
 */
export function sharedHoldfast(clients: readonly RedisClient[]): Holdfast {
  const existing = findInstance(clients)
  if (existing !== undefined) return existing.holdfast
  const onEnd = async (): Promise<void> => {
    // No instance exists if validation failed after this listener was added.
    const ended = findInstance(clients)
    if (ended === undefined) return
    failWaiters(ended)
    const { clock, closeTimeoutMs } = ended.holdfast.runtime
    await waitAtMost(clock, finishCleanup(ended), closeTimeoutMs)
  }
  const engines = clients.map((client) => new ClientEngine(client, onEnd))
  const nodes = engines.map((each) => each.engine)
  const [only] = nodes
  const engine = only !== undefined && nodes.length === 1 ? only : quorum(nodes)
  const instance: SharedHoldfast = {
    clients: [...clients],
    engines,
    holdfast: createHoldfast({ engine }),
  }
  const [first] = clients
  if (first !== undefined) instances.set(first, [...(instances.get(first) ?? []), instance])
  return instance.holdfast
}

/** Closes any connections that were opened for these clients. */
export async function closeConnections(clients: readonly RedisClient[]): Promise<void> {
  await Promise.all(findInstance(clients)?.engines.map((engine) => engine.end()) ?? [])
}

/** Replaces an error caused by a closed client with the one that ioredis would throw. */
export function toClientError(error: unknown): unknown {
  if (error instanceof EngineError && error.cause instanceof ClientEndedError) return error.cause
  const closed = error instanceof HoldfastError && error.code === 'HOLDFAST_CLOSED'
  return closed ? new ClientEndedError() : error
}

/** Fails the waiters of a closed client. A quorum can continue on its other nodes. */
function failWaiters({ engines, holdfast }: SharedHoldfast): void {
  if (engines.length > 1) return
  for (const participant of holdfast.runtime.scheduler.participants)
    if (!participant.leased) void participant.shutdown?.()
}

/** Calls settle before their unused entries are removed, which would otherwise block the lock. */
async function finishCleanup({ engines, holdfast: { runtime } }: SharedHoldfast): Promise<void> {
  await runtime.background.drain()
  if (runtime.engine instanceof QuorumEngine) await runtime.engine.whenCleanedUp()
  await Promise.all(engines.map((engine) => engine.whenReleased()))
}

function findInstance(clients: readonly RedisClient[]): SharedHoldfast | undefined {
  const [first] = clients
  const existing = first === undefined ? undefined : instances.get(first)
  return existing?.find((instance) => sameClients(instance.clients, clients))
}

function sameClients(some: readonly RedisClient[], others: readonly RedisClient[]): boolean {
  return some.length === others.length && some.every((client, index) => client === others[index])
}
