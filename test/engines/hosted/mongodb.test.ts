// @module-tag mongodb
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { createEngineForUrl } from '../../../src/engines/mongodb/create.ts'
import { until } from '../../support/until.ts'
import { sharedServer } from '../mongodb/support.ts'
import { expectOneTimeoutAfterIdleness, stallingAt } from './dead-connections.ts'
import { ordinaryDay } from './ordinary-day.ts'

const server = sharedServer({ standalone: true })
const port = () => server.running.members[0]?.port as number

beforeAll(async () => {
  await server.running.members[0]?.command({ createUser: 'app', pwd: 'secret', roles: ['root'] })
})

const openEngine: typeof createEngineForUrl = (url, options) => {
  const engine = createEngineForUrl(url, options)
  onTestFinished(() => engine.close())
  return engine
}

const withLogin = (url: string) => `${url.replace('//', '//app:secret@')}?authSource=admin`

it("passes an ordinary day with Atlas's parameters", async () => {
  await using relay = await startRelay(port())
  const url = withLogin(relay.urlFor(server.newUrl()))
  await ordinaryDay(`${url}&retryWrites=true&w=majority&appName=Cluster0`)
}, 180_000)

it('replaces connections that a proxy stalls during authentication', async () => {
  const proxy = stallingAt('saslContinue')
  await using relay = await startRelay(port(), proxy.profile)
  const url = `${withLogin(relay.urlFor(server.newUrl()))}&maxPoolSize=1`
  const engine = openEngine(url, { connectTimeoutMs: 1000, commandTimeoutMs: 500 })
  const call = () => engine.inspect('a').then(() => true)
  await until(call, { what: 'a reply', timeoutMs: 60_000 })
  proxy.isStalling = true
  relay.dropConnections()
  await until(() => call().catch(() => proxy.stalled > 0), { what: 'a stall', timeoutMs: 60_000 })
  expect(proxy.stalled).toBeGreaterThan(0)
  proxy.isStalling = false
  await until(call, { what: 'a new connection', timeoutMs: 60_000 })
}, 180_000)

it('needs one timeout to replace idle connections that a firewall dropped', async () => {
  await expectOneTimeoutAfterIdleness(port(), server.newUrl(), openEngine)
}, 180_000)
