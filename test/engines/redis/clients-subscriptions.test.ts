// @module-tag full
// @module-tag redis

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { Clock } from '../../../src/core/contract/clock.ts'
import type { SubscriptionListener } from '../../../src/engines/redis/clients/base/transport.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { clientKindsByProtocol, type OpenTransport, openTransport } from './clients-support.ts'

/** At ten times the speed, the five-second heartbeat fires twice a second. */
const fastClock = (speed: number): Clock => ({
  now: () => systemClock.now() * speed,
  setTimer: (action, delayMs) => systemClock.setTimer(action, delayMs / speed),
})

class RecordingListener implements SubscriptionListener {
  readonly messages: string[] = []
  readyCount = 0
  disconnects = 0

  message(text: string): void {
    this.messages.push(text)
  }
  ready(): void {
    this.readyCount += 1
  }
  broken(): void {
    this.disconnects += 1
  }
}

describe.each(clientKindsByProtocol)('subscriptions through $title', (kind) => {
  let server: RunningServer
  let proxy: Proxy
  let transport: OpenTransport
  let listener: RecordingListener

  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())
  beforeEach(async () => {
    proxy = await startProxy({ targetPort: server.port })
    transport = await openTransport(kind, { port: proxy.port, keyPrefix: 'app:' })
    listener = new RecordingListener()
  })
  afterEach(async () => {
    await transport[Symbol.asyncDispose]()
    await proxy.stop()
  })

  const openFast = (speed: number): Promise<OpenTransport> =>
    openTransport(kind, { port: proxy.port }, { clock: fastClock(speed), connectTimeoutMs: 10_000 })

  const untilReady = (count: number, what: string): Promise<unknown> =>
    until(() => listener.readyCount >= count, { what })

  it('receive messages once ready, without applying the key prefix to the channel', async () => {
    transport.subscribe('news', listener)
    expect(listener.readyCount).toBe(0)
    await untilReady(1, 'the subscription')
    expect(await server.call('publish', 'news', 'ä {1}')).toBe(1)
    expect(await server.call('publish', 'app:news', 'no')).toBe(0)
    await until(() => listener.messages.length > 0, { what: 'the message' })
    expect(listener.messages).toEqual(['ä {1}'])
    expect(await transport.command('ping', [], { timeoutMs: 10_000 })).toBe('PONG')
  })

  it('share one connection among listeners and channels', async () => {
    const others = [new RecordingListener(), new RecordingListener()] as const
    transport.subscribe('one', listener)
    transport.subscribe('two', others[0])
    await untilReady(1, 'the subscription')
    const second = transport.subscribe('one', others[1])
    await until(() => others.every((other) => other.readyCount === 1), { what: 'the others' })
    await server.call('publish', 'one', 'a')
    await server.call('publish', 'two', 'b')
    await until(() => others[0].messages.length > 0, { what: 'the messages' })
    expect([listener.messages, others[0].messages, others[1].messages]).toEqual([
      ['a'],
      ['b'],
      ['a'],
    ])
    expect(proxy.counters.open).toBe(1)

    await second.close()
    await server.call('publish', 'one', 'c')
    await until(() => listener.messages.length === 2, { what: 'the message' })
    expect(others[1].messages).toEqual(['a'])
  })

  it('close the connection with the last listener, and reconnect for the next', async () => {
    const subscription = transport.subscribe('news', listener)
    await untilReady(1, 'the subscription')
    await subscription.close()
    await subscription.close()
    await until(() => proxy.counters.open === 0, { what: 'the connection to be closed' })
    transport.subscribe('news', listener)
    await untilReady(2, 'the second subscription')
    await server.call('publish', 'news', 'again')
    await until(() => listener.messages.length > 0, { what: 'the message' })
    expect(listener.disconnects).toBe(0)
  })

  it.each(['the server kills it', 'the network cuts it'])(
    'recover from a lost connection when %s',
    async (how) => {
      const broken: string[] = []
      transport.onDisconnect((name) => broken.push(name))
      transport.subscribe('news', listener)
      await untilReady(1, 'the subscription')
      if (how === 'the network cuts it') proxy.dropConnections()
      else await server.call('client', 'kill', 'type', 'pubsub')
      await until(() => listener.disconnects === 1, { what: 'the disconnect' })
      await untilReady(2, 'the subscription to recover')
      await server.call('publish', 'news', 'after')
      await until(() => listener.messages.length > 0, { what: 'the message' })
      expect(listener).toMatchObject({ readyCount: 2, disconnects: 1, messages: ['after'] })
      // Later messages may come from another server with a different clock.
      expect(broken).toEqual([''])
    },
  )

  it('detect a connection that stopped responding', async () => {
    await inStallWindow(300, async (scale) => {
      proxy.heal({ stuck: 'drop' })
      listener = new RecordingListener()
      await using fast = await openFast(10 / scale)
      fast.subscribe('news', listener)
      await untilReady(1, 'the subscription')
      proxy.blackHole('both')
      await until(() => listener.disconnects === 1, {
        what: 'the heartbeat to fail',
        timeoutMs: 6000 * scale,
      })
      proxy.heal({ stuck: 'drop' })
      await untilReady(2, 'the subscription to recover')
      await server.call('publish', 'news', 'after')
      await until(() => listener.messages.length > 0, { what: 'the message' })
    })
  })

  it('keep an idle connection that replies to heartbeats', async () => {
    await inStallWindow(300, async (scale) => {
      listener = new RecordingListener()
      proxy.counters.commands.clear()
      const { connections } = proxy.counters
      await using fast = await openFast(10 / scale)
      fast.subscribe('news', listener)
      await untilReady(1, 'the subscription')
      const pings = () => proxy.counters.commands.get('ping') ?? 0
      await until(() => pings() >= 2, { what: 'two heartbeats' })
      expect(listener).toMatchObject({ readyCount: 1, disconnects: 0 })
      expect(proxy.counters.connections - connections).toBe(1)
    })
  })

  it('wait for a server that is not reachable yet', async () => {
    await proxy.refuse()
    transport.subscribe('news', listener)
    // A failed command on the same transport shows that connection attempts are being refused.
    await expect(transport.command('ping', [], { timeoutMs: 1000 })).rejects.toThrow()
    expect(listener).toMatchObject({ readyCount: 0, disconnects: 0 })
    await proxy.accept()
    await untilReady(1, 'the subscription')
  })

  it('call no listener after the transport is closed', async () => {
    transport.subscribe('news', listener)
    await untilReady(1, 'the subscription')
    await transport.close()
    transport.subscribe('news', listener)
    await server.call('publish', 'news', 'late')
    await until(() => proxy.counters.open === 0, { what: 'the connections to be closed' })
    expect(listener).toMatchObject({ readyCount: 1, disconnects: 0, messages: [] })
  })
})
