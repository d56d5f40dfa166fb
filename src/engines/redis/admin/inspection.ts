import type {
  InspectOptions,
  ListQuery,
  LockPage,
  LockState,
} from '../../../core/contract/engine.ts'
import type { Reply } from '../clients/base/transport.ts'
import { wrongTypeError } from '../commands/errors.ts'
import { checkReply } from '../commands/expected-replies.ts'
import { isAuxiliaryKey, lockKeys } from '../commands/keys.ts'
import { parseLockState } from '../commands/replies.ts'
import type { RedisRequests } from '../commands/requests.ts'
import { allKeys } from '../commands/script-calls.ts'
import { inspect } from '../scripts.generated.ts'

const MAX_WAITERS = 100

export async function inspectLock(
  requests: RedisRequests,
  name: string,
  options: InspectOptions | undefined,
): Promise<LockState | null> {
  const keys = allKeys(lockKeys(requests.settings.prefix, name, requests.transport.keyPrefix))
  const call = { script: inspect, keys, args: [options?.maxWaiters ?? MAX_WAITERS], isRead: true }
  const sentAt = requests.settings.clock.now()
  const { reply, server } = await requests.run('inspect', call, name)
  // The release of an owned lock follows, and its deadline needs a recent estimate.
  if (reply[0] === 'taken') requests.clocks.of(server).record(sentAt, Number(reply[5]))
  if (reply[0] === 'free') return null
  if (reply[0] !== 'occupied') return parseLockState(name, reply, options !== undefined)
  const shape = { kind: 'mutex', capacity: 1 } as const
  throw wrongTypeError(requests.keyPrefix, { name, shape }, reply[1])
}

/**
 * Lists one page of lock names with SCAN, one Cluster primary at a time. Every string key under the
 * prefix counts as a lock, including those of other programs.
 */
export async function listLocks(requests: RedisRequests, query: ListQuery): Promise<LockPage> {
  // The client's prefix is not applied to SCAN patterns or stripped from the results.
  const { keyPrefix, transport } = requests
  const pattern = `${escapeGlob(keyPrefix + query.prefix)}*`
  const { keys, ...next } = await scanKeys(requests, pattern, 'string', query)
  // Fence keys also match if the prefix is empty or a hash tag.
  const locks = keys.filter((key) => !isAuxiliaryKey(key.slice(transport.keyPrefix.length)))
  const names = new Set(locks.map((key) => key.slice(keyPrefix.length)))
  // So do those of a process whose `keyPrefix` is our prefix. Only a real lock has a holder of ours.
  const checks = [...names].filter(isAuxiliaryKey).map(async (name) => {
    const state = await inspectLock(requests, name, undefined)
    if (state?.holders[0]?.ours === false) names.delete(name)
  })
  await Promise.all(checks)
  return { names: [...names], ...next }
}

/** Returns one page of the keys of a type that match a pattern, including the client's prefix. */
export function scanKeys(
  requests: RedisRequests,
  pattern: string,
  type: string,
  query: ListQuery,
): Promise<{ keys: readonly string[]; cursor?: string }> {
  return requests.send('list', undefined, async (transport, timeoutMs) => {
    const servers = [...(await transport.servers({ timeoutMs }))].sort()
    const start = parseCursor(query.cursor, servers)
    if (!start) return { keys: [] }
    const { server, scan } = start
    const args = [scan, 'match', pattern, 'count', query.limit, 'type', type]
    const reply = await transport.command('scan', args, { timeoutMs, server })
    const [next, keys] = checkReply('scan', reply) as [Reply, string[]]
    if (String(next) !== '0') return { keys, cursor: formatCursor(String(next), server) }
    const nextServer = servers.find((name) => name > server)
    return nextServer === undefined ? { keys } : { keys, cursor: formatCursor('0', nextServer) }
  })
}

/** The SCAN cursor, followed on a Cluster by the server. */
function formatCursor(scan: string, server: string): string {
  return server === '' ? scan : `${scan}@${server}`
}

/** If the cursor's server has left, moves to the next one, or returns `undefined` at the end. */
function parseCursor(
  cursor: string | undefined,
  servers: readonly string[],
): { server: string; scan: string } | undefined {
  const separator = cursor?.indexOf('@') ?? -1
  if (cursor === undefined || separator === -1)
    return { server: servers[0] ?? '', scan: cursor ?? '0' }
  const server = cursor.slice(separator + 1)
  if (servers.includes(server)) return { server, scan: cursor.slice(0, separator) }
  const nextServer = servers.find((name) => name > server)
  return nextServer === undefined ? undefined : { server: nextServer, scan: '0' }
}

export function escapeGlob(text: string): string {
  return text.replace(/[\\*?[\]^-]/g, '\\$&')
}
