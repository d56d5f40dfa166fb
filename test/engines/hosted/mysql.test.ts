// @module-tag mariadb
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type Profile, startRelay } from '../../../scripts/servers/relay.mjs'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { until } from '../../support/until.ts'
import { openEngine } from '../mysql/support.ts'
import { expectOneTimeoutAfterIdleness, stallingAt } from './dead-connections.ts'
import { ordinaryDay } from './ordinary-day.ts'

let server: RunningMysql
beforeAll(async () => {
  server = await startMysql({ flavor: 'mariadb' })
})
afterAll(() => server[Symbol.asyncDispose]())

const PLAIN = '?ssl-mode=DISABLED'

it('replaces connections that a proxy stalls after login', async () => {
  const proxy = stallingAt('SET SESSION')
  await using relay = await startRelay(server.port, proxy.profile)
  const url = `${relay.urlFor(server.url)}${PLAIN}&connection_limit=1`
  const engine = openEngine(url, { connectTimeoutMs: 1000, commandTimeoutMs: 600_000 })
  await until(() => engine.inspect('a').then(() => true), { what: 'a reply', timeoutMs: 60_000 })
  proxy.isStalling = true
  relay.dropConnections()
  // Only the timeout for connecting can end these calls.
  await until(async () => /not ready within/.test(await engine.inspect('a').then(String, String)), {
    what: 'the attempt to time out',
    timeoutMs: 60_000,
  })
  expect(proxy.stalled).toBeGreaterThan(0)
  proxy.isStalling = false
  await until(() => engine.inspect('a').then(() => true), { what: 'a reply', timeoutMs: 60_000 })
}, 180_000)

it('passes an ordinary day behind a proxy that stalls further connections after login', async () => {
  const proxy = stallingAt('SET SESSION')
  const forwardThenStall: Profile = (link) => ({
    fromClient(bytes) {
      // By the first lock call, both instances have connected.
      proxy.isStalling ||= bytes.includes('CALL holdfast_append')
      link.toServer(bytes)
    },
  })
  const profile: Profile = (link) => proxy.profile(link) ?? forwardThenStall(link)
  await using relay = await startRelay(server.port, profile)
  await ordinaryDay(`${relay.urlFor(server.url)}${PLAIN}`)
  expect(proxy.stalled).toBeGreaterThan(0)
}, 180_000)

it('needs one timeout to replace idle connections that a firewall dropped', async () => {
  await expectOneTimeoutAfterIdleness(server.port, `${server.url}${PLAIN}`, openEngine)
}, 180_000)
