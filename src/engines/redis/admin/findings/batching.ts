import type { Finding } from '../../../../core/contract/finding.ts'
import type { RoutingMode } from '../../batching/key-groups.ts'

const BATCHED = {
  cluster: 'Locks in the same hash slot share a script, because the server is a Cluster.',
  declared: 'All locks share scripts, because singleServer is set.',
  direct: 'All locks share scripts, because the connection reaches the server directly.',
} as const

const PIPELINED = {
  unchecked: 'the connection could not be checked',
  unreported:
    'identifying a direct connection needs CLIENT INFO (Redis 6.2) and a client other than GLIDE',
  indirect: 'the connection passes through a proxy or address translation',
  sharded: 'the server refused a script with keys of several shards',
} as const

const DECLARE =
  'If the address leads to one Redis server and not to a sharding proxy, set singleServer: true.'

export function batchingFinding(mode: RoutingMode): Finding {
  const note = { code: 'batching', severity: 'note' } as const
  if (mode === 'declared') {
    return {
      ...note,
      seen: BATCHED[mode],
      endangers: 'If the address leads to a sharding proxy, a lock can have two holders.',
      advice: 'Remove singleServer before you put such a proxy in front of the server.',
    }
  }
  if (mode === 'cluster' || mode === 'direct') {
    const endangers = 'No guarantee is affected.'
    return { ...note, seen: BATCHED[mode], endangers, advice: 'No action is needed.' }
  }
  return {
    ...note,
    seen: `Each lock has its own pipelined script, because ${PIPELINED[mode]}.`,
    endangers: 'No guarantee is affected, but peak throughput is lower than with batches.',
    advice: mode === 'sharded' ? 'Use a Cluster client if the service supports one.' : DECLARE,
  }
}
