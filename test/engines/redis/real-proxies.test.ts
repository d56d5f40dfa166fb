// @module-tag redis
import { connect, type Holdfast } from 'holdfast'
import { expect, it } from 'vitest'
import { enableBatching, timesRun } from '../../support/clients/holdfasts.ts'
import { ROUTES, startShardingProxy } from '../../support/network/sharding-proxy.ts'
import { startHaproxy, startNginxRelay, startTwemproxy } from '../../support/servers/proxies.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'

const NAMES = Array.from({ length: 64 }, (_, index) => `order:${index}`)

const urlOf = ({ port }: { readonly port: number }): string => `redis://127.0.0.1:${port}`

/** Acquires every lock at once, checks that the rival cannot, and counts the acquires' scripts. */
async function scriptsToAcquire(
  holder: Holdfast,
  rival: Holdfast,
  servers: readonly RunningServer[],
): Promise<number> {
  const before = await scriptsRun(servers)
  const leases = await Promise.all(NAMES.map((name) => holder.mutex(name).acquire()))
  const scripts = (await scriptsRun(servers)) - before
  // One at a time, so that a proxy routes each call by its own key.
  for (const name of NAMES) expect(await rival.mutex(name).tryAcquire()).toBeNull()
  await Promise.all(leases.map((lease) => lease.release()))
  return scripts
}

async function scriptsRun(servers: readonly RunningServer[]): Promise<number> {
  const counts = servers.flatMap((each) => [timesRun(each, 'eval'), timesRun(each, 'evalsha')])
  return (await Promise.all(counts)).reduce((sum, count) => sum + count)
}

it.for([
  ['HAProxy', startHaproxy],
  ['nginx', startNginxRelay],
] as const)(
  'shares scripts between locks through %s',
  { tags: ['haproxy', 'nginx-stream'] },
  async ([, startRelay]) => {
    await using server = await startServer()
    await using relay = await startRelay(server.port)
    await using holder = await connect(urlOf(relay))
    await using rival = await connect(server.url)
    await enableBatching(holder.engine)
    expect(await scriptsToAcquire(holder, rival, [server])).toBeLessThan(NAMES.length / 4)
  },
)

it('stops sharing scripts when HAProxy moves to a sharding proxy', {
  tags: ['haproxy'],
}, async () => {
  await using server = await startServer()
  await using sharding = await startShardingProxy(ROUTES['whole key'])
  await using relay = await startHaproxy(server.port)
  await using holder = await connect(urlOf(relay))
  await using rival = await connect(sharding.url)
  await enableBatching(holder.engine)

  await relay.retarget(Number(new URL(sharding.url).port))
  await server.kill()
  await until(async () => (await holder.inspect('any')) === null, { what: 'the new connection' })
  // The first round also checks the connection.
  for (let round = 0; round < 2; round++) {
    const scripts = await scriptsToAcquire(holder, rival, sharding.shards)
    expect(scripts).toBeGreaterThanOrEqual(NAMES.length)
  }
})

it('sends no script through twemproxy, even behind HAProxy', {
  tags: ['nutcracker', 'haproxy'],
}, async () => {
  await using first = await startServer()
  await using second = await startServer()
  await using twemproxy = await startTwemproxy([first.port, second.port])
  await using relay = await startHaproxy(twemproxy.port)
  for (const address of [twemproxy, relay]) {
    await expect(connect(urlOf(address))).rejects.toThrow(/twemproxy.*connect directly/)
  }
  expect(await scriptsRun([first, second])).toBe(0)
})
