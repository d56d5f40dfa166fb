// @module-tag redis
import { inspect } from 'node:util'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { expect, it, onTestFinished } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { type RunningServer, startReplica, startServer } from '../../support/servers/servers.ts'
import { cutReplication, endFirstPause, promote } from '../redis/recovery/support.ts'
import { onceAcrossProcesses, open, RECORD, read, store, storedCopies } from './support.ts'

const RELEASED_ACL = `resetkeys resetchannels -@all ~holdfast:* ~{holdfast:*}~* ~{*}~*:holdfast:*
  &holdfast:grants:* +evalsha +eval +time +get +set +del +exists +type +pexpire +pttl
  +zadd +zrem +zcount +zrange +zrangebyscore +zrank +zscore +hset +hget +hmget +hdel +hexists
  +publish +subscribe +ping +scan`.split(/\s+/)

async function start(primary?: RunningServer): Promise<RunningServer> {
  const server = await (primary ? startReplica(primary) : startServer())
  onTestFinished(() => server.stop())
  return server
}

onceAcrossProcesses(async () => (await start()).url)

it('needs only +info beyond the ACL of earlier releases, and keeps the value out of ACL errors', async () => {
  const server = await start()
  await server.call('acl', 'setuser', 'app', 'on', '>pw', ...RELEASED_ACL, '+info')
  const { engine } = await open(server.url.replace('//', '//app:pw@'))
  const names = ['br{ac}es', 'odd}{', 'plain']
  for (const name of names) await store(engine, name)
  for (const name of names) expect(await read(engine, name)).toBe(RECORD.value)
  const page = await engine.records?.list('result', { prefix: '', limit: 1000 })
  expect(page?.names.toSorted()).toEqual(names)
  await server.call('acl', 'setuser', 'app', '-hset')
  const error = inspect(await store(engine, 'denied').catch((thrown: unknown) => thrown))
  expect(error).toContain('+hset')
  expect(error).not.toContain('secret')
})

it.each([
  ['', ''],
  ['app:', 'locks:'],
  ['{app}', '{locks}'],
])('lists records separately from locks with the prefixes %j and %j', async (keyPrefix, prefix) => {
  const client = new Redis((await start()).url, { keyPrefix, lazyConnect: true })
  const engine = redis(client, { prefix, commandTimeoutMs: 20_000 })
  onTestFinished(() => engine.close())
  await store(engine, 'a')
  const query = { prefix: '', limit: 1000 }
  expect(await engine.records?.list('result', query)).toEqual({ names: ['a'] })
  expect(await engine.list(query)).toEqual({ names: [] })
})

it('stores and serves a result if the server ran out of memory during the work', async () => {
  const server = await start()
  const holdfast = await open(server.url)
  expect(await holdfast.once('a', () => server.call('config', 'set', 'maxmemory', 1))).toBe('OK')
  expect(await holdfast.once('a', () => 'again')).toBe('OK')
})

it('does not read from a demoted primary', async () => {
  const server = await start()
  const { engine } = await open(server.url, { commandTimeoutMs: 3000 })
  await server.call('replicaof', server.host, server.port)
  await expect(read(engine, 'a')).rejects.toMatchObject({ transient: true })
})

it('rejects a write and its retry if too few replicas confirm them', async () => {
  const primary = await start()
  const replica = await start(primary)
  const entry = queueEntry('a')
  await acquire((await open(primary.url)).engine, entry)
  await store((await open(primary.url, { replicas: { min: 1, timeoutMs: 10_000 } })).engine, 'b')
  expect(await replica.call('hget', '{holdfast:b}~result:holdfast:b', 'value')).toBe(RECORD.value)
  replica.pause()
  for (let attempt = 0; attempt < 2; attempt++) {
    const { engine } = await open(primary.url, { replicas: { min: 1, timeoutMs: 100 } })
    await expect(engine.records?.write(entry, RECORD)).rejects.toMatchObject({
      code: 'HOLDFAST_TOO_FEW_REPLICAS',
      outcome: 'unknown',
    })
  }
})

it('with failover protection, waits for a slow replica without failing', async () => {
  const primary = await start()
  const replica = await start(primary)
  await endFirstPause(primary.url)
  const holdfast = await open(primary.url, { afterFailover: 'wait' })
  const pausedAt = await holdfast.once('a', () => {
    replica.pause()
    return performance.now()
  })
  // The replication timeout is 2 s.
  expect(performance.now() - pausedAt).toBeGreaterThan(1000)
  replica.resume()
  await cutReplication(primary, replica)
  await replica.call('replicaof', 'no', 'one')
  const promoted = await open(replica.url, { afterFailover: 'wait' })
  expect(await promoted.once('a', () => 0, { timeoutMs: 0 })).toBe(pausedAt)
})

it('with failover protection, reclaims a lost lease to store the result', async () => {
  const server = await start()
  await endFirstPause(server.url)
  const holdfast = await open(server.url, { afterFailover: 'wait' })
  const work = async () => {
    await server.call('del', 'holdfast:a', '{holdfast:a}~fence')
    await promote(server)
    return 1
  }
  expect(await holdfast.once('a', work)).toBe(1)
  expect(await holdfast.once('a', () => 2, { timeoutMs: 0 })).toBe(1)
})

storedCopies(async () => {
  const server = await start()
  return {
    url: server.url,
    async copies() {
      const keys = (await server.call('keys', '*~result:*')) as string[]
      const hashes = await Promise.all(keys.map((key) => server.call('hvals', key)))
      return hashes.flat().filter((value) => String(value).includes('secret')).length
    },
  }
})
