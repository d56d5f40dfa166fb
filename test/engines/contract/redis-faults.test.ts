// @module-tag redis
import { memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import type { RedisOptions } from 'holdfast/redis'
import type { ContractEnvironment } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { openRedis } from '../../../src/engines/redis/index.ts'
import { startReplica, startServer } from '../../support/servers/servers.ts'
import { cutReplication, endFirstPause } from '../redis/recovery/support.ts'
import { faultContract, faultTests, networkWorld } from './faults.ts'
import { TIMEOUTS } from './redis-world.ts'

const open = (port: number | undefined, options?: RedisOptions) =>
  openRedis(`redis://127.0.0.1:${port}`, { ...TIMEOUTS, ...options })

async function standalone(): Promise<ContractEnvironment> {
  const server = await startServer()
  return networkWorld({
    ports: [server.port],
    open: ([port]) => open(port),
    stop: () => server.stop(),
  })
}

async function withReplica(options: RedisOptions): Promise<ContractEnvironment> {
  const primary = await startServer({ args: ['--repl-diskless-sync-delay', '0'] })
  const replica = await startReplica(primary)
  if (options.afterFailover === 'wait') await endFirstPause(primary.url)
  const ports = [primary.port]
  return networkWorld({
    ports,
    // The promoted server has no replica of its own.
    open: ([port]) => open(port, primary.running ? options : { ...options, replicas: undefined }),
    async isolatePrimary() {
      await cutReplication(primary, replica)
      return async () => {
        await primary.kill()
        await replica.call('replicaof', 'no', 'one')
        ports[0] = replica.port
      }
    },
    stop: () => Promise.all([primary.stop(), replica.stop()]),
  })
}

async function threeNodes(): Promise<ContractEnvironment> {
  const servers = await Promise.all([startServer(), startServer(), startServer()])
  const [first, ...others] = servers
  return networkWorld({
    ports: servers.map(({ port }) => port),
    open: async (ports) =>
      quorum(await Promise.all(ports.map((port) => open(port))), { nodeTimeoutMs: 5000 }),
    // A quorum has no primary, so its clients are cut off together with one node.
    async isolatePrimary(links) {
      for (const link of links) for (const { port } of others) link.block(port)
      return () => first.kill()
    },
    stop: () => Promise.all(servers.map((server) => server.stop())),
  })
}

faultContract({ name: 'redis', faults: ['freezingEngine', 'distantEngine'], start: standalone })

for (const [name, options] of [
  ['default options', {}],
  ['afterFailover', { afterFailover: 'wait' }],
  // Without a pause, which would hide a write that the replica lacks.
  ['replicas', { afterFailover: 'grant', replicas: { min: 1, timeoutMs: 5000 } }],
] as const) {
  faultContract({
    name: `redis with ${name}`,
    faults: ['isolatePrimary'],
    start: () => withReplica(options),
  })
}

it('finds two holders after a failover of Redis without protection', async () => {
  const start = () => withReplica({ afterFailover: 'grant' })
  const [test] = faultTests({ name: 'redis', faults: ['isolatePrimary'], start }).values()
  await expect(test?.()).rejects.toThrow('two leases were valid at once')
})

faultContract({
  name: 'a quorum of Redis servers',
  guarantees: { ...quorum([memory(), memory(), memory()]).guarantees, shared: true },
  faults: ['freezingEngine', 'distantEngine', 'isolatePrimary'],
  start: threeNodes,
})
