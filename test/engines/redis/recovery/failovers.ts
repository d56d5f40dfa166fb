import { slotOf } from '../../../../src/engines/redis/clients/base/slots.ts'
import { type ClusterNode, startCluster } from '../../../support/cluster.ts'
import { startPair } from '../../../support/roles.ts'
import { startSentinel } from '../../../support/sentinel.ts'
import { type RunningServer, startServer } from '../../../support/servers.ts'
import { until } from '../../../support/until.ts'
import { cutReplication } from './support.ts'

/** New servers that fail once, so that the next primary has never run a script. */
export interface Failover extends AsyncDisposable {
  readonly url: string
  /** Lock names with this prefix are on the server that fails. */
  readonly tag: string
  /** Every write after this is lost. */
  checkpoint(): Promise<unknown>
  fail(): Promise<void>
}

const SLOW = { timeoutMs: 90_000, everyMs: 100 }

async function hasRole(server: RunningServer, role: string): Promise<boolean> {
  return (await server.cli('role')).startsWith(role)
}

async function promotion(): Promise<Failover> {
  const pair = await startPair()
  const { primary, replica } = pair
  return {
    url: pair.url,
    tag: '',
    checkpoint: () => cutReplication(primary, replica),
    async fail() {
      await primary.kill()
      await replica.call('replicaof', 'no', 'one')
      pair.lead(replica)
    },
    [Symbol.asyncDispose]: () => pair.stop(),
  }
}

/** Even rounds come back empty, odd rounds from an old snapshot. */
async function restart(round: number): Promise<Failover> {
  const server = await startServer()
  return {
    url: server.url,
    tag: '',
    checkpoint: async () => round % 2 === 1 && (await server.call('save')),
    async fail() {
      await server.kill()
      await server.start()
    },
    [Symbol.asyncDispose]: () => server.stop(),
  }
}

async function sentinel(): Promise<Failover> {
  // The failover is requested, so that a stall cannot cause one too early.
  const group = await startSentinel({ replicas: 1, sentinels: 1, downAfterMs: 30_000 })
  const [primary, replica] = group.servers as [RunningServer, RunningServer]
  const [monitor] = group.sentinels as [RunningServer]
  return {
    url: `redis+sentinel://${monitor.host}:${monitor.port}/${group.name}`,
    tag: '',
    checkpoint: () => cutReplication(primary, replica),
    async fail() {
      await primary.kill()
      const isPromoted = async () => {
        await Promise.allSettled([monitor.call('sentinel', 'failover', group.name)])
        return (await group.primary()) === replica
      }
      await until(isPromoted, { what: 'the Sentinel to promote the replica', ...SLOW })
    },
    [Symbol.asyncDispose]: () => group.stop(),
  }
}

/** Rounds rotate through the shards. The old primary replies MOVED in even rounds, or is killed. */
async function cluster(round: number): Promise<Failover> {
  const running = await startCluster({ replicas: 1, nodeTimeoutMs: 30_000 })
  const shard = round % 3
  const { server: primary } = running.nodes[shard] as ClusterNode
  const { server: replica } = running.nodes[shard + 3] as ClusterNode
  let tag = round * 100
  while (Math.floor(slotOf(String(tag)) / 5462) !== shard) tag += 1
  return {
    url: `redis+cluster://${running.addresses.map(({ host, port }) => `${host}:${port}`).join(',')}`,
    tag: `{${tag}}`,
    checkpoint: () => cutReplication(primary, replica),
    async fail() {
      if (round % 2 === 1) await primary.kill()
      await replica.call('cluster', 'failover', 'takeover')
      await until(() => !primary.running || hasRole(primary, 'slave'), {
        what: 'the old primary to step down',
        ...SLOW,
      })
    },
    [Symbol.asyncDispose]: () => running.stop(),
  }
}

export const FAILOVERS = { promotion, restart, sentinel, cluster }
