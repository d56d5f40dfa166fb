import { createHash } from 'node:crypto'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type {
  Reply,
  SubscriptionListener,
  Transport,
} from '../../../src/engines/redis/clients/base/transport.ts'
import { transportFor } from '../../../src/engines/redis/clients/detect.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { describeRepeats } from '../../support/repeats.ts'
import { until } from '../../support/until.ts'
import { failureOf } from './clients-support.ts'
import {
  combinations,
  startWorld,
  type TestClient,
  topologies,
  type World,
} from './clients-topologies.ts'

const sha1 = (source: string): string => createHash('sha1').update(source).digest('hex')

class RecordingListener implements SubscriptionListener {
  readonly messages: string[] = []
  readonly servers = new Set<string | undefined>()
  readyCount = 0
  disconnects = 0

  message(text: string, server?: string): void {
    this.messages.push(text)
    this.servers.add(server)
  }
  ready(): void {
    this.readyCount += 1
  }
  broken(): void {
    this.disconnects += 1
  }
}

describeRepeats(topologies, 'on a %s', (topology) => {
  let world: World
  beforeAll(async () => {
    world = await startWorld(topology)
  })
  afterAll(() => world.stop())

  const clients = combinations.filter((each) => each.topology === topology)
  describe.each(clients)('$title', ({ make }) => {
    let user: TestClient
    let transport: Transport
    let disconnects: string[]
    beforeEach(async () => {
      user = await make(world)
      transport = transportFor(user.client, { clock: systemClock, connectTimeoutMs: 5000 })
      disconnects = []
      transport.onDisconnect((server) => disconnects.push(server))
    })
    afterEach(async () => {
      await transport.close()
      await user.close()
      for (const server of world.servers) await server.call('flushall').catch(() => {})
    })

    const run = (name: string, args: readonly (string | number)[], key: string): Promise<Reply> =>
      transport.command(name, args, { timeoutMs: 5000, key })
    const evaluate = (script: string, key: string, ...args: string[]): Promise<Reply> =>
      run('eval', [script, 1, key, ...args], key)

    /** Names that are spread over the slots. */
    const names = Array.from({ length: 30 }, (_, index) => `k${index}`)

    it('reports its topology and key prefix', () => {
      expect(transport).toMatchObject({ topology, keyPrefix: user.keyPrefix })
    })

    it('routes commands and scripts to the server that owns the key', async () => {
      for (const key of names) {
        expect(await run('set', [key, 'x'], key)).toBe('OK')
        const script = "return { KEYS[1], redis.call('get', KEYS[1]) }"
        expect(await evaluate(script, key)).toEqual([user.keyPrefix + key, 'x'])
        const server = await world.serverOf(user.keyPrefix + key)
        expect(await server.call('get', user.keyPrefix + key)).toBe('x')
      }
      const source = `return 1 -- ${sha1(user.keyPrefix)} ${Math.random()}`
      const { failure } = await failureOf(run('evalsha', [sha1(source), 1, 'a'], 'a'))
      expect(failure).toMatchObject({ kind: 'noscript', mayHaveRun: false })
    })

    it('lists the servers, and identifies the one that owns a key', async () => {
      const servers = await transport.servers({ timeoutMs: 5000 })
      expect(servers).toHaveLength(topology === 'cluster' ? 3 : 1)
      for (const key of names) expect(servers).toContain(transport.serverOf(key))
      for (const server of servers) {
        const [seconds] = (await transport.command('time', [], {
          timeoutMs: 5000,
          server,
        })) as Reply[]
        expect(Number(seconds)).toBeGreaterThan(1_500_000_000)
      }
    })

    it('never reads from a replica, even if the client is configured to', async () => {
      const readers = async () => {
        const counts = world.servers.map(async (server) => {
          const stats = await server.cli('info', 'commandstats')
          const role = String(((await server.call('role')) as Reply[])[0])
          return role === 'slave' ? Number(/cmdstat_get:calls=(\d+)/.exec(stats)?.[1] ?? 0) : 0
        })
        return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0)
      }
      const before = await readers()
      for (const key of names) await run('get', [key], key)
      expect(await readers()).toBe(before)
    })

    it('receives messages published on the server that owns the key, and resubscribes', async () => {
      const listener = new RecordingListener()
      await run('get', ['a'], 'a')
      const channel = transport.channelFor('news', 'a')
      const subscription = transport.subscribe(channel, listener)
      await until(() => listener.readyCount === 1, { what: 'the subscription' })
      const verb = topology === 'cluster' ? 'SPUBLISH' : 'PUBLISH'
      const publish = (text: string): Promise<Reply> =>
        evaluate(`return redis.call('${verb}', ARGV[1], ARGV[2])`, 'a', channel, text)
      expect(await publish('ä {1}')).toBe(1)
      await until(() => listener.messages.length === 1, { what: 'the message' })

      const server = await world.serverOf(`${user.keyPrefix}a`)
      await server.call('client', 'kill', 'type', 'pubsub')
      await until(() => listener.readyCount >= 2, { what: 'the subscription to recover' })
      await until(async () => (await publish('again').catch(() => 0)) === 1, {
        what: 'a message to reach the subscriber',
      })
      await until(() => listener.messages.includes('again'), { what: 'the second message' })
      expect(listener.disconnects).toBeGreaterThan(0)
      expect(listener.messages[0]).toBe('ä {1}')
      for (const from of listener.servers)
        expect([transport.serverOf('a'), undefined]).toContain(from)
      await subscription.close()
      await until(async () => (await publish('late')) === 0, { what: 'nobody to listen any more' })
    })

    it('uses one channel for all keys of a server', async () => {
      await run('get', ['a'], 'a')
      const channels = new Set(names.map((key) => transport.channelFor('news', key)))
      const servers = new Set(names.map((key) => transport.serverOf(key)))
      expect(channels.size).toBe(servers.size)
    })

    it('does not resend commands that were in flight when the connection dropped', async () => {
      await run('get', ['n'], 'n')
      const server = await world.serverOf(`${user.keyPrefix}n`)
      await server.call('client', 'pause', 60_000, 'write')
      const answers = Array.from({ length: 20 }, () => failureOf(run('incr', ['n'], 'n')))
      // A library may send the remaining commands later, over its next connection.
      const least = 19 * '*2 $4 incr $1 n'.length
      const buffered = / qbuf=(\d+) .* cmd=incr /
      await until(
        async () => {
          const list = await server.cli('client', 'list')
          const parts = list.split('\n').map((line) => Number(buffered.exec(line)?.[1] ?? 0))
          return parts.some((bytes) => bytes >= least)
        },
        { what: 'all commands to reach the server' },
      )
      await server.call('client', 'kill', 'type', 'normal')
      for (const { failure } of await Promise.all(answers)) {
        expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
      }
      await server.call('client', 'unpause')
      await until(() => run('set', ['{n}', 1], '{n}'), { what: 'a command to succeed' })
      expect(await run('get', ['n'], 'n')).toBe(null)
    })

    it('times out if the server freezes, and reports a disconnect', async () => {
      await run('set', ['a', 'x'], 'a')
      const server = await world.serverOf(`${user.keyPrefix}a`)
      const name = transport.serverOf('a')
      server.pause()
      try {
        const { failure } = await failureOf(
          transport.command('get', ['a'], { timeoutMs: 100, key: 'a' }),
        )
        expect(failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
        expect(disconnects).toContain(name)
      } finally {
        server.resume()
      }
      await until(async () => (await run('get', ['a'], 'a')) === 'x', { what: 'a reply' })
    })

    it('closes all of its connections', async () => {
      const open = async () => {
        const lists = world.servers.map((server) => server.cli('client', 'list', 'type', 'normal'))
        const pubsub = world.servers.map((server) => server.cli('client', 'list', 'type', 'pubsub'))
        const lines = (await Promise.all([...lists, ...pubsub])).join('\n').split('\n')
        // Ignore the connections of the Sentinels and of the user's own client.
        return lines
          .filter((line) => !line.includes(' name=sentinel-'))
          .filter((line) => / cmd=(eval|get|s?subscribe|client\|id|ping) /.test(line))
      }
      const before = (await open()).length
      const listener = new RecordingListener()
      await evaluate('return 1', 'a')
      transport.subscribe(transport.channelFor('news', 'a'), listener)
      await until(() => listener.readyCount === 1, { what: 'the subscription' })
      await transport.close()
      await user.close()
      await until(async () => (await open()).length <= before, { what: 'the connections to go' })
      expect((await failureOf(run('ping', [], 'a'))).failure).toMatchObject({
        kind: 'connection',
        mayHaveRun: false,
      })
    })
  })
})
