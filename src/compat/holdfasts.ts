import { EngineError, HoldfastError } from '../core/contract/errors.ts'
import type { Holdfast } from '../core/holdfast.ts'
import { quorum } from '../engines/quorum/index.ts'
import type { RedisClient } from '../engines/redis/index.ts'
import { createHoldfast } from '../index.ts'
import { ClientEndedError, ClientEngine } from './client-engine.ts'

interface SharedHoldfast {
  readonly clients: readonly RedisClient[]
  readonly engines: readonly ClientEngine[]
  readonly holdfast: Holdfast
}

const entries = new WeakMap<RedisClient, SharedHoldfast[]>()

/**
 * The Holdfast of these clients, one however many locks are made with them: it has connections of
 * its own. Those to a server end when the client of that server does, so that a program can exit as
 * it did before; what is held then stays taken until its time is over, and its holder is told of
 * the loss. Several clients are a quorum. Throws TypeError or RangeError for wrong clients.
 */
export function holdfastOf(clients: readonly RedisClient[]): Holdfast {
  const known = entryOf(clients)
  if (known !== undefined) return known.holdfast
  const onEnd = (): void => {
    // There is none where another client was refused, or the number of them.
    const ended = entryOf(clients)
    if (ended !== undefined) endWaits(ended)
  }
  const engines = clients.map((client) => new ClientEngine(client, onEnd))
  const [only] = engines
  const engine = only !== undefined && engines.length === 1 ? only : quorum(engines)
  const entry: SharedHoldfast = {
    clients: [...clients],
    engines,
    holdfast: createHoldfast({ engine }),
  }
  const [first] = clients
  if (first !== undefined) entries.set(first, [...(entries.get(first) ?? []), entry])
  return entry.holdfast
}

/** Ends the connections that were made for these clients, if any were. */
export async function endConnectionsOf(clients: readonly RedisClient[]): Promise<void> {
  await Promise.all(entryOf(clients)?.engines.map((engine) => engine.end()) ?? [])
}

/** What the client itself would have said, where it has ended; any other error as it is. */
export function asClient(error: unknown): unknown {
  if (error instanceof EngineError && error.cause instanceof ClientEndedError) return error.cause
  const closed = error instanceof HoldfastError && error.code === 'HOLDFAST_CLOSED'
  return closed ? new ClientEndedError() : error
}

/** Nobody can be granted anything through a client that has ended; others of a quorum may go on. */
function endWaits({ engines, holdfast }: SharedHoldfast): void {
  if (engines.length > 1) return
  for (const tended of holdfast.runtime.scheduler.tended) if (!tended.leased) void tended.shutdown()
}

function entryOf(clients: readonly RedisClient[]): SharedHoldfast | undefined {
  const [first] = clients
  const known = first === undefined ? undefined : entries.get(first)
  return known?.find((entry) => isSame(entry.clients, clients))
}

function isSame(some: readonly RedisClient[], others: readonly RedisClient[]): boolean {
  return some.length === others.length && some.every((each, index) => each === others[index])
}
