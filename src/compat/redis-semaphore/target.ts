import { UnsupportedError } from '../../core/contract/errors.ts'
import { MAX_MS } from '../../core/options/options.ts'
import { checkInteger } from '../../core/options/validation.ts'
import type { RedisClient } from '../../engines/redis/index.ts'
import type { Target } from './lock.ts'

/** Validates the arguments of a mutex, with the original library's messages. */
export function mutexTarget(kind: string, clients: readonly RedisClient[], key: string): Target {
  checkKey(key)
  return { clients, kind, name: `mutex:${key}`, shape: { kind: 'mutex', capacity: 1 }, permits: 1 }
}

export function semaphoreTarget(
  kind: string,
  clients: readonly RedisClient[],
  { key, limit, permits }: { key: string; limit: number; permits: number },
): Target {
  checkKey(key)
  checkCount('limit', limit, MAX_MS)
  checkCount('permits', permits, limit)
  const shape = { kind: 'semaphore', capacity: limit } as const
  return { clients, kind, name: `semaphore:${key}`, shape, permits }
}

export function requireClient(client: RedisClient): readonly RedisClient[] {
  if (!client) throw new Error('"client" is required')
  return [client]
}

export function requireClients(clients: readonly RedisClient[]): readonly RedisClient[] {
  if (!clients || !Array.isArray(clients)) throw new Error('"clients" array is required')
  return clients
}

export function requireSingleClient(
  kind: string,
  clients: readonly RedisClient[],
): readonly RedisClient[] {
  const given = requireClients(clients)
  if (given.length === 1) return given
  throw new UnsupportedError(
    `A ${kind} on ${given.length} independent servers can admit more holders ` +
      'than its limit, because each server counts only its own holders. Use a ' +
      'Semaphore on one server, or a RedlockMutex.',
  )
}

function checkKey(key: string): void {
  if (!key) throw new Error('"key" is required')
  if (typeof key !== 'string') throw new Error('"key" must be a string')
}

function checkCount(option: string, count: number, max: number): void {
  if (!count) throw new Error(`"${option}" is required`)
  if (typeof count !== 'number') throw new Error(`"${option}" must be a number`)
  checkInteger(option, count, 1, max)
}
