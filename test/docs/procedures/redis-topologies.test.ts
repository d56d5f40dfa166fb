// @module-tag redis
// @module-tag posix
// @module-tag full
/** Advice for Sentinel and Cluster keeps the application's keys and writes. */
import { expect, it, vi } from 'vitest'
import { type RunningCluster, startCluster } from '../../support/servers/cluster.ts'
import { startSentinel } from '../../support/servers/sentinel.ts'
import { type RunningServer, untilReplicated } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { fill, follow, linkIn } from './procedure.ts'
import { addToFiles, adviceOf, ORDERS, problemsOf, runOn } from './redis-servers.ts'
import { isolatedPrimarySteps } from './redis-steps.ts'

vi.setConfig({ testTimeout: 600_000 })

const codesOf = async (url: string) => (await problemsOf(url)).map(({ code }) => code)
const urlOf = ({ addresses: [node] }: RunningCluster) =>
  `redis+cluster://${node?.host}:${node?.port}`

async function addOrders(cluster: RunningCluster): Promise<void> {
  for (const key of ORDERS) await cluster.call(key, 'set', key, 'paid')
}

async function countOrders(cluster: RunningCluster): Promise<number> {
  let count = 0
  for (const key of ORDERS) count += Number(await cluster.call(key, 'exists', key))
  return count
}

/** Restarts a primary, and waits until its replicas let it accept a write again. */
async function restart(primary: RunningServer): Promise<void> {
  await primary.kill('SIGTERM')
  await primary.start()
  await untilWritable(() => primary.call('set', 'order:new', 'open'))
  await until(async () => (await primary.cli('info')).includes('min_slaves_good_slaves:2'), {
    what: 'both replicas',
  })
  await untilReplicated(primary)
}

function untilWritable(write: () => Promise<unknown>): Promise<unknown> {
  return until(write, { what: 'a write', timeoutMs: 90_000, everyMs: 50 })
}

/** The procedure's last step is needed only if the failure detection has been shortened. */
const DETECTIONS = ['default', 'short'] as const

it.each(DETECTIONS)(
  'writes after a restart and a failover under Sentinel with %s detection',
  async (detection) => {
    await using group = await startSentinel({ keepsDefaults: true })
    const shorten = `sentinel set ${group.name} down-after-milliseconds 7000`
    if (detection === 'short') await runOn(group.sentinels, shorten)
    const old = await group.primary()
    await old.call('mset', ...ORDERS.flatMap((key) => [key, 'paid']))
    const url = `redis+sentinel://${old.host}:${group.addresses[0]?.port}/${group.name}`
    const link = linkIn(await adviceOf(url, 'second-primary'))
    const steps = isolatedPrimarySteps(group.servers, async (command) => {
      if (detection === 'default') return
      expect(linkIn(await adviceOf(url, 'second-primary'))).toBe(link)
      await runOn(group.sentinels, fill(command, 'mymaster', group.name))
    })
    await follow(link, steps)
    await restart(old)
    expect(await codesOf(url)).not.toContain('second-primary')
    await old.kill()
    const primary = await group.promoted(old, 480_000)
    await untilWritable(() => primary.call('set', 'order:new', 'open'))
    expect(await primary.call('exists', ...ORDERS)).toBe(ORDERS.length)
    expect(await codesOf(url)).not.toContain('second-primary')
  },
)

it.each(DETECTIONS)(
  'writes after a restart and a failover in a Cluster with %s detection',
  async (detection) => {
    await using cluster = await startCluster({ replicas: 2, keepsDefaults: true })
    await addOrders(cluster)
    const servers = cluster.nodes.map(({ server }) => server)
    if (detection === 'short') await runOn(servers, 'config set cluster-node-timeout 7000')
    const link = linkIn(await adviceOf(urlOf(cluster), 'second-primary'))
    const steps = isolatedPrimarySteps(servers, async (_, command) => {
      if (detection === 'default') return
      expect(await codesOf(urlOf(cluster))).toContain('second-primary')
      await runOn(servers, command)
      addToFiles(servers, fill(command, 'CONFIG SET ', ''))
    })
    await follow(link, steps)
    const { server: old } = await cluster.primaryOf('order:new')
    await restart(old)
    expect(await codesOf(urlOf(cluster))).not.toContain('second-primary')
    await old.kill()
    await cluster.promoted(old)
    await cluster.waitUntilHealthy()
    await untilWritable(() => cluster.call('order:new', 'set', 'order:new', 'open'))
    expect(await countOrders(cluster)).toBe(ORDERS.length)
  },
)

it("keeps a missing node's keys if it is started, but not if its slot is reassigned", async () => {
  await using cluster = await startCluster({ keepsDefaults: true, args: ['--appendonly', 'yes'] })
  await addOrders(cluster)
  const missing = await cluster.primaryOf('order:0')
  const slot = await cluster.slotOf('order:0')
  await missing.server.kill('SIGTERM')
  await missing.server.start()
  await cluster.waitUntilHealthy()
  expect(await countOrders(cluster)).toBe(ORDERS.length)

  await missing.server.kill('SIGTERM')
  const { server, id } = cluster.nodes.find((node) => node !== missing)!
  await runOn([server], `cluster setslot ${slot} node ${id}\ncluster bumpepoch`)
  await missing.server.start()
  await until(async () => (await missing.server.call('cluster', 'countkeysinslot', slot)) === 0, {
    what: 'the node to discard its keys',
  })
  expect(await server.call('cluster', 'countkeysinslot', slot)).toBe(0)
})
