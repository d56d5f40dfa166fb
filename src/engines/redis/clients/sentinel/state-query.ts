import type { Reply } from '../base/transport.ts'
import { type Connection, request } from '../protocol/connection.ts'
import { NotSent } from '../protocol/failure.ts'
import { fieldOf, parseDetails, requireAddress, type SentinelReport } from './reports.ts'

/** In these states, the leader of a failover reports the new epoch with the old address. */
const AFTER_PROMOTION: readonly unknown[] = ['reconf_slaves', 'update_config']

/** Finds the primary with SENTINEL MASTER and SENTINEL REPLICAS only. */
export async function queryState(connection: Connection, name: string): Promise<SentinelReport> {
  const state = await request(connection, 'sentinel', ['master', name])
  const isPromoted = AFTER_PROMOTION.includes(fieldOf(state, 'failover-state'))
  const server = isPromoted ? await promotedReplica(connection, name) : state
  return parseDetails(requireAddress(fieldOf(server, 'ip'), fieldOf(server, 'port')), state)
}

async function promotedReplica(connection: Connection, name: string): Promise<Reply> {
  const reply = await request(connection, 'sentinel', ['replicas', name])
  const replicas: readonly Reply[] = Array.isArray(reply) ? reply : []
  const promoted = replicas.find((replica) => fieldOf(replica, 'flags')?.includes('promoted'))
  if (promoted === undefined) throw new NotSent('its failover ended during the query')
  return promoted
}
