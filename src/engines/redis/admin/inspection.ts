import type { ListQuery, LockPage } from '../../../core/contract/engine.ts'
import type { Reply, Transport } from '../clients/base/transport.ts'
import { isAuxiliaryKey } from '../commands/keys.ts'

/**
 * Lists one page of lock names with SCAN, one Cluster primary at a time. Every string key under the
 * prefix counts as a lock, including those of other programs.
 */
export async function listLocks(
  transport: Transport,
  settings: { prefix: string; timeoutMs: number },
  query: ListQuery,
): Promise<LockPage> {
  // The client's prefix is not applied to SCAN patterns or stripped from the results.
  const keyPrefix = transport.keyPrefix + settings.prefix
  const pattern = `${escapeGlob(keyPrefix + query.prefix)}*`
  const filter = { pattern, type: 'string', timeoutMs: settings.timeoutMs }
  const { keys, ...next } = await scanKeys(transport, filter, query)
  // Fence keys also match if the prefix is empty or a hash tag.
  const locks = keys.filter((key) => !isAuxiliaryKey(key.slice(transport.keyPrefix.length)))
  return { names: locks.map((key) => key.slice(keyPrefix.length)), ...next }
}

/** Returns one page of the keys of a type that match a pattern, including the client's prefix. */
export async function scanKeys(
  transport: Transport,
  { pattern, type, timeoutMs }: { pattern: string; type: string; timeoutMs: number },
  query: Omit<ListQuery, 'prefix'>,
): Promise<{ keys: readonly string[]; cursor?: string }> {
  const servers = [...(await transport.servers({ timeoutMs }))].sort()
  const start = parseCursor(query.cursor, servers)
  if (!start) return { keys: [] }
  const { server, scan } = start
  const args = [scan, 'match', pattern, 'count', query.limit, 'type', type]
  const [next, keys] = (await transport.command('scan', args, { timeoutMs, server })) as [
    Reply,
    string[],
  ]
  if (String(next) !== '0') return { keys, cursor: formatCursor(String(next), server) }
  const nextServer = servers.find((name) => name > server)
  return nextServer === undefined ? { keys } : { keys, cursor: formatCursor('0', nextServer) }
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
