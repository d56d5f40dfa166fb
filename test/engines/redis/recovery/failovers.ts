import { slotOf } from '../../../../src/engines/redis/clients/base/slots.ts'
import { type ClusterNode, startCluster } from '../../../support/cluster.ts'
import { startProxy } from '../../../support/proxy.ts'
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

/** Loading the snapshot takes longer than the pause. */
async function slowRestart(): Promise<Failover> {
  const server = await startServer({
    args: [
      '--key-load-delay',
      '60000',
      '--loading-process-events-interval-bytes',
      '1024',
      '--rdbcompression',
      'no',
    ],
  })
  const fill = "for i = 1, 200 do redis.call('SET', 'data:' .. i, string.rep('x', 2000)) end"
  await server.call('eval', fill, 0)
  return {
    url: server.url,
    tag: '',
    checkpoint: () => server.call('save'),
    async fail() {
      await server.kill()
      await server.start()
    },
    [Symbol.asyncDispose]: () => server.stop(),
  }
}

/** The address moves to an empty server that has been running for longer than the pause. */
async function replacement(): Promise<Failover> {
  const [old, next] = await Promise.all([startServer(), startServer()])
  const proxy = await startProxy({ targetPort: old.port })
  const uptime = async () => Number(/uptime_in_seconds:(\d+)/.exec(await next.cli('info'))?.[1])
  await until(async () => (await uptime()) > 11, { what: 'the replacement to age', ...SLOW })
  return {
    url: proxy.url,
    tag: '',
    checkpoint: async () => {},
    async fail() {
      await old.kill()
      proxy.retarget(next.port)
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([proxy.stop(), old.stop(), next.stop()])
    },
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

/**
 * Rounds rotate through the shards. The old primary replies MOVED in even rounds, or is killed.
 * With `reshards`, the slot of the shard's recovery record moves away first.
 */
async function cluster(round: number, reshards = false): Promise<Failover> {
  const running = await startCluster({ replicas: 1, nodeTimeoutMs: 30_000 })
  const shard = round % 3
  const { server: primary } = running.nodes[shard] as ClusterNode
  const { server: replica } = running.nodes[shard + 3] as ClusterNode
  let tag = round * 100
  while (Math.floor(slotOf(String(tag)) / 5462) !== shard) tag += 1
  return {
    url: `redis+cluster://${running.addresses.map(({ host, port }) => `${host}:${port}`).join(',')}`,
    tag: `{${tag}}`,
    async checkpoint() {
      if (reshards) {
        const [record = ''] = (await primary.call('keys', '*~history')) as string[]
        const target = running.nodes[(shard + 1) % 3] as ClusterNode
        const migration = await running.migrate(await running.slotOf(record), target)
        await migration.moveKeys()
        await migration.finish()
      }
      await cutReplication(primary, replica)
    },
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

export const FAILOVERS = {
  promotion,
  restart,
  'slow restart': slowRestart,
  replacement,
  sentinel,
  cluster,
  'resharded cluster': (round: number): Promise<Failover> => cluster(round, true),
}
