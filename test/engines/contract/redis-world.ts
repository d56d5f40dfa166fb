import type { Engine } from 'holdfast'
import { type RedisOptions, redis } from 'holdfast/redis'
import type { ContractEnvironment } from 'holdfast/testing'
import { Cluster } from 'ioredis'
import { connectRedis } from '../../../src/engines/redis/index.ts'
import * as scripts from '../../../src/engines/redis/scripts.generated.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { armFault, mayNotFire } from '../../support/faults/armed.ts'
import { type ProxiedRequest, type Proxy, startProxy } from '../../support/network/proxy.ts'
import type { RunningCluster } from '../../support/servers/cluster.ts'
import type { RunningServer } from '../../support/servers/servers.ts'
import { realTime } from './real-time.ts'

/** The contract does not test timeouts, so a slow machine must not trigger one. */
export const TIMEOUTS = { commandTimeoutMs: 10_000 }

/** A lost reply must be a script's result. Losing a NOSCRIPT error means that nothing ran. */
async function loadScripts(server: RunningServer): Promise<void> {
  for (const { source } of Object.values(scripts)) await server.call('script', 'load', source)
}

/** Engines on one real server, each behind its own proxy that can drop a reply. */
export async function redisWorld(
  server: RunningServer,
  options?: RedisOptions,
): Promise<ContractEnvironment> {
  const engines = new Map<Engine, Proxy>()
  let loaded: Promise<void> | undefined
  return {
    ...realTime(systemClock),
    async engine() {
      const proxy = await startProxy({ targetPort: server.port })
      const engine = await connectRedis(proxy.url, { ...TIMEOUTS, ...options })
      engines.set(engine, proxy)
      return engine
    },
    async loseReply(engine) {
      await (loaded ??= loadScripts(server))
      engines.get(engine)!.cutAfterServer('evalsha')
    },
    async stop() {
      for (const [engine, proxy] of engines) {
        await engine.close()
        await proxy.stop()
      }
    },
  }
}

/** Engines on one real Cluster, each with its own proxy in front of every node. */
export async function redisClusterWorld({ nodes }: RunningCluster): Promise<ContractEnvironment> {
  const engines = new Map<Engine, { client: Cluster; proxies: Proxy[] }>()
  return {
    ...realTime(systemClock),
    async engine() {
      const proxies = await Promise.all(nodes.map(({ port }) => startProxy({ targetPort: port })))
      const [seed] = proxies
      const natMap = Object.fromEntries(
        nodes.flatMap(({ server, port }, at) => {
          const proxy = proxies[at]
          return proxy ? [[`${server.host}:${port}`, { host: proxy.host, port: proxy.port }]] : []
        }),
      )
      const client = new Cluster([{ host: seed?.host, port: seed?.port }], {
        lazyConnect: true,
        natMap,
      })
      const engine = redis(client, TIMEOUTS)
      engines.set(engine, { client, proxies })
      return engine
    },
    async loseReply(engine) {
      await Promise.all(nodes.map(({ server }) => loadScripts(server)))
      const fire = armFault('a lost reply from any node')
      let isLost = false
      // Drop exactly one reply, from whichever node sends it.
      const next = ({ args: [name] }: ProxiedRequest): boolean => {
        if (isLost || name?.toLowerCase() !== 'evalsha') return false
        isLost = true
        fire()
        return true
      }
      for (const proxy of engines.get(engine)!.proxies) mayNotFire(() => proxy.cutAfterServer(next))
    },
    async stop() {
      for (const [engine, { client, proxies }] of engines) {
        await engine.close()
        client.disconnect()
        await Promise.all(proxies.map((proxy) => proxy.stop()))
      }
    },
  }
}
