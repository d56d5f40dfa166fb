// @module-tag full
// @module-tag isolated
// @module-tag redis
import { execFile } from 'node:child_process'
import { type EventEmitter, once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { AbstractConnector, Redis as Ioredis6 } from 'ioredis'
import { Redis as Ioredis5 } from 'ioredis5'
import { createClient as createClient6 } from 'redis'
import { createClient as createClient5 } from 'redis5'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { SubscriptionListener } from '../../../src/engines/redis/clients/base/transport.ts'
import { parseRedisUrl } from '../../../src/engines/redis/clients/base/url.ts'
import { transportFor } from '../../../src/engines/redis/clients/detect.ts'
import { transportFromUrl } from '../../../src/engines/redis/clients/from-url.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { clientKinds, failureOf, openTransport, type UserClient } from './clients-support.ts'

const run = promisify(execFile)

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())
beforeEach(() => server.call('flushall'))

function countingListener(): SubscriptionListener & { readyCount: number } {
  return {
    readyCount: 0,
    message() {},
    ready() {
      this.readyCount += 1
    },
    broken() {},
  }
}

async function openConnections(): Promise<number> {
  const list = (await server.cli('client', 'list')).trim().split('\n')
  return list.length - 1
}

function listenersOf({ client }: UserClient): Record<string, number> {
  const emitter = client as unknown as EventEmitter
  if (typeof emitter.eventNames !== 'function') return {}
  return Object.fromEntries(
    emitter.eventNames().map((name) => [String(name), emitter.listenerCount(name)]),
  )
}

function propertiesOf({ client }: UserClient): string[] {
  const names: string[] = []
  for (let object: object | null = client; object; object = Object.getPrototypeOf(object)) {
    names.push(...Object.getOwnPropertyNames(object))
  }
  return names.sort()
}

describe.each(clientKinds)('connections derived from a $title client', (kind) => {
  it('leave the client unchanged, connected and usable', async () => {
    const transport = await openTransport(kind, { port: server.port, db: 3, keyPrefix: 'app:' })
    await transport.user.connect()
    await transport.user.run('client', 'setname', 'user')
    const before = {
      listeners: listenersOf(transport.user),
      properties: propertiesOf(transport.user),
    }
    const commandsOfUser = async (): Promise<string> => {
      const line = (await server.cli('client', 'list'))
        .split('\n')
        .find((one) => /name=user/.test(one))
      return / cmd=\S+/.exec(line ?? '')?.[0] ?? 'none'
    }
    const listener = countingListener()
    transport.subscribe('news', listener)
    await transport.run('set', 'a', 1)
    await until(() => listener.readyCount === 1, { what: 'the subscription' })

    expect({
      listeners: listenersOf(transport.user),
      properties: propertiesOf(transport.user),
    }).toEqual(before)
    expect(await commandsOfUser()).toBe(' cmd=client|setname')
    await transport.close()
    expect(await transport.user.run('ping')).toBe('PONG')
    transport.user.close()
  })

  it('do not connect the client', async () => {
    await until(async () => (await openConnections()) === 0, { what: 'a quiet server' })
    await using transport = await openTransport(kind, { port: server.port })
    await transport.run('ping')
    expect(await openConnections()).toBe(1)
  })

  it('use its database and key prefix', async () => {
    await using transport = await openTransport(kind, {
      port: server.port,
      db: 3,
      keyPrefix: 'app:',
    })
    const prefix = kind.hasKeyPrefix ? 'app:' : ''
    expect(transport.keyPrefix).toBe(prefix)
    const at = { timeoutMs: 1000, key: 'k' }
    expect(await transport.command('set', ['k', 'k'], at)).toBe('OK')
    const script = 'return { KEYS[1], KEYS[2], ARGV[1] }'
    const keys = await transport.command('eval', [script, 2, 'k', 'l', 'k'], at)
    expect(keys).toEqual([`${prefix}k`, `${prefix}l`, 'k'])
    expect(await transport.command('get', ['k'], at)).toBe('k')
    expect(await server.call('dbsize')).toBe(0)
    expect(await transport.run('scan', 0)).toEqual(['0', [`${prefix}k`]])
  })

  it('are not affected by its blocking commands or transactions', async () => {
    await using transport = await openTransport(kind, { port: server.port })
    await transport.user.connect()
    const blocked = transport.user.run('blpop', 'queue', '0')
    expect(await transport.run('set', 'a', 1)).toBe('OK')
    await server.call('rpush', 'queue', 'go')
    await blocked

    await transport.user.run('multi')
    await transport.user.run('set', 'a', '2')
    expect(await transport.run('get', 'a')).toBe('1')
    await transport.user.run('discard')
  })

  it('are closed on the server and in this process after close', async () => {
    await until(() => handles().sockets === 0, { what: 'a quiet process' })
    await until(async () => (await openConnections()) === 0, { what: 'a quiet server' })
    const before = handles()
    const transport = await openTransport(kind, { port: server.port })
    const listener = countingListener()
    transport.subscribe('news', listener)
    await transport.run('ping')
    await until(() => listener.readyCount === 1, { what: 'the subscription' })
    expect(await openConnections()).toBe(2)
    // GLIDE's sockets are not visible to Node.
    const seen = kind.module === '@valkey/valkey-glide' ? 0 : 2
    await until(() => handles().sockets === seen, { what: 'only the two connections to be left' })
    await transport.close()
    expect(handles().sockets).toBe(0)
    expect(handles().timers).toBeLessThanOrEqual(before.timers)
    await transport.close()
    await until(async () => (await openConnections()) === 0, { what: 'the connections to go' })
    await expect(transport.run('ping')).rejects.toMatchObject({
      kind: 'connection',
      mayHaveRun: false,
    })
  })

  it('are abandoned if the transport is closed while connecting', async () => {
    await until(() => handles().sockets === 0, { what: 'a quiet process' })
    const transport = await openTransport(kind, { port: server.port })
    const answer = failureOf(transport.run('incr', 'n'))
    await transport.close()
    expect((await answer).failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    await until(() => handles().sockets === 0, { what: 'the socket to go' })
    await until(async () => (await openConnections()) === 0, { what: 'the connections to go' })
    expect(await server.call('get', 'n')).toBe(null)
  })
})

it('uses the database that an ioredis client selected after connecting', async () => {
  for (const kind of clientKinds.slice(0, 2)) {
    await using transport = await openTransport(kind, { port: server.port })
    await transport.user.connect()
    await transport.user.run('select', '5')
    await transport.run('set', 'a', 1)
    expect(await server.cli('info', 'keyspace'), kind.title).toMatch(/db5:keys=1/)
    await server.call('flushall')
  }
})

describe.each([
  ['ioredis 6', Ioredis6],
  ['ioredis 5', Ioredis5 as unknown as typeof Ioredis6],
])('the database of %s', (_, Redis) => {
  const options = { clock: systemClock, connectTimeoutMs: 2000 }
  const limit = { timeoutMs: 2000 }

  /**
   * After reconnecting, ioredis sends its queued commands and then a SELECT whose rejection it
   * does not handle. Only a second command is sure to follow that SELECT.
   */
  async function disconnect(client: Ioredis6): Promise<void> {
    await client.ping()
    await client.ping()
    client.disconnect()
  }

  it('stays that of the first connection, even if the application selects another', async () => {
    const client = new Redis({ port: server.port })
    await client.select(5)
    const transport = transportFor(client, options)
    await transport.command('set', ['a', 1], limit)
    await client.select(3)
    await server.call('client', 'kill', 'skipme', 'yes')
    await until(
      async () => (await transport.command('get', ['a'], limit).catch(() => '')) === '1',
      {
        what: 'a reply from the same database',
      },
    )
    await transport.close()
    await disconnect(client)
  })

  it('is the selected one, even while the client is reconnecting', async () => {
    const client = new Redis({ port: server.port, retryStrategy: () => 1 })
    await client.select(5)
    const connected = once(client, 'connect')
    client.disconnect(true)
    await connected
    const transport = transportFor(client, options)
    await transport.command('set', ['a', 1], limit)
    expect(await server.cli('info', 'keyspace')).toMatch(/db5:keys=1/)
    await transport.close()
    await disconnect(client)
  })
})

it.each([
  ['ioredis 6', Ioredis6],
  ['ioredis 5', Ioredis5 as unknown as typeof Ioredis6],
])('creates sockets with the custom Connector of %s', async (_, Redis) => {
  let made = 0
  class Tunnel extends AbstractConnector {
    override async connect(): Promise<Socket> {
      made += 1
      return connect(server.port, server.host)
    }
  }
  const client = new Redis({ port: server.port, lazyConnect: true, Connector: Tunnel as never })
  const transport = transportFor(client, { clock: systemClock, connectTimeoutMs: 2000 })
  expect(await transport.command('ping', [], { timeoutMs: 1000 })).toBe('PONG')
  await transport.close()
  expect(made).toBe(1)
})

it.each([
  ['node-redis 6', createClient6],
  ['node-redis 5', createClient5 as unknown as typeof createClient6],
])('follows the streaming credentials provider of %s', async (_, createClient) => {
  await server.call('acl', 'setuser', 'first', 'on', '>one', '~*', '+@all')
  await server.call('acl', 'setuser', 'second', 'on', '>two', '~*', '+@all')
  let change = (_next: { username: string; password: string }): void => {}
  let disposed = 0
  const errors: string[] = []
  const client = createClient({
    socket: { host: server.host, port: server.port },
    credentialsProvider: {
      type: 'streaming-credentials-provider',
      async subscribe({ onNext }) {
        change = onNext
        return [{ username: 'first', password: 'one' }, { dispose: () => (disposed += 1) }]
      },
      onReAuthenticationError: ({ message }) => void errors.push(message),
    },
  })
  const transport = transportFor(client, { clock: systemClock, connectTimeoutMs: 2000 })
  const who = async () => await transport.command('acl', ['whoami'], { timeoutMs: 1000 })
  expect(await who()).toBe('first')
  change({ username: 'second', password: 'two' })
  await until(async () => (await who()) === 'second', { what: 'the other user' })
  expect(disposed).toBe(0)
  // Rejected credentials leave the connection unchanged.
  change({ username: 'second', password: 'wrong' })
  await until(() => errors.length > 0, { what: 'the refusal' })
  expect(errors).toEqual([expect.stringMatching(/refused new credentials: WRONGPASS/)])
  expect(await who()).toBe('second')
  await transport.close()
  expect(disposed).toBe(1)
})

it('connects from a URL without a client library', async () => {
  await server.call('acl', 'setuser', 'worker', 'on', '>a b/c', '~*', '+@all')
  const url = parseRedisUrl(`valkey://worker:a%20b%2Fc@127.0.0.1:${server.port}/2`)
  const transport = await transportFromUrl(url, { clock: systemClock, connectTimeoutMs: 2000 })
  expect(await transport.command('set', ['a', '1'], { timeoutMs: 1000 })).toBe('OK')
  expect(await server.cli('info', 'keyspace')).toMatch(/db2:keys=1/)
  await transport.close()

  const path = join(server.dir, 'redis.sock')
  await using local = await startServer({ args: ['--unixsocket', path] })
  const socketUrl = parseRedisUrl(`unix://${path}?db=1`)
  const socketTransport = await transportFromUrl(socketUrl, {
    clock: systemClock,
    connectTimeoutMs: 2000,
  })
  await socketTransport.command('set', ['a', '1'], { timeoutMs: 1000 })
  expect(await local.cli('info', 'keyspace')).toMatch(/db1:keys=1/)
  await socketTransport.close()
})

/** What keeps this process alive; one timer is that of the test itself. */
function handles(): { sockets: number; timers: number } {
  const names = process.getActiveResourcesInfo()
  return {
    sockets: names.filter((name) => /^TCP|^TLS/.test(name)).length,
    timers: names.filter((name) => name === 'Timeout').length,
  }
}

describe('a process', () => {
  let folder: string
  beforeAll(async () => {
    folder = await mkdtemp(join(await compiledLibrary(), 'tmp-'))
    await writeFile(join(folder, 'child.mjs'), CHILD)
  })
  afterAll(() => rm(folder, { recursive: true, force: true }))

  const child = async (...args: string[]): Promise<{ code: number; output: string }> => {
    const file = join(folder, 'child.mjs')
    try {
      const { stdout } = await run(process.execPath, [file, ...args], { timeout: 20_000 })
      // GLIDE writes its own log lines to the same output.
      const own = stdout.split('\n').filter((line) => /^\w+$/.test(line))
      return { code: 0, output: own.at(-1) ?? stdout }
    } catch (error) {
      const { code, stdout } = error as { code: number; stdout: string }
      return { code, output: stdout.trim() }
    }
  }

  it.each(clientKinds)('exits after the $title transport is closed', async (kind) => {
    const answer = await child(kind.module, String(server.port), 'close')
    expect(answer).toEqual({ code: 0, output: 'closed' })
  })

  it('prints no GLIDE logs after the transport is closed', async () => {
    const args = [join(folder, 'child.mjs'), '@valkey/valkey-glide', String(server.port), 'linger']
    const { stdout, stderr } = await run(process.execPath, args, { timeout: 20_000 })
    expect((stdout + stderr).trim()).toBe('closed')
  })

  it.each(clientKinds)('using $title stays alive while the server is unreachable', async (kind) => {
    await using absent = await startServer()
    await absent.kill()
    const sign = join(folder, `away-${kind.title}-${absent.port}`)
    const answer = child(kind.module, String(absent.port), 'wait', sign)
    await until(() => existsSync(sign), {
      what: 'the child to have failed some commands',
      timeoutMs: 30_000,
    })
    await absent.start()
    expect(await answer).toEqual({ code: 0, output: 'back' })
  })
})

const CHILD = `
import { writeFileSync } from "node:fs"
import { transportFor } from "../engines/redis/clients/detect.js"
import { systemClock } from "../system/clock.js"
const [module, port, what, sign] = process.argv.slice(2)
const { Redis, createClient, GlideClient } = await import(module)
const client = GlideClient
  ? await GlideClient.createClient({
      addresses: [{ host: '127.0.0.1', port: Number(port) }],
      lazyConnect: true,
    })
  : Redis
  ? new Redis({ host: '127.0.0.1', port: Number(port), lazyConnect: true })
  : createClient({ socket: { host: '127.0.0.1', port: Number(port) } })
const redis = transportFor(client, { clock: systemClock, connectTimeoutMs: 2000 })
if (what === 'close' || what === 'linger') {
  const up = new Promise((ready) => redis.subscribe('news', { message() {}, ready, broken() {} }))
  await redis.command('ping', [], { timeoutMs: 1000 })
  await up
  await redis.close()
  if (GlideClient) client.close()
  // GLIDE checks its subscriptions four times a second.
  if (what === 'linger') await new Promise((resolve) => setTimeout(resolve, 1000))
  console.log('closed')
} else {
  for (let failures = 0; failures < 5; ) {
    await redis.command('ping', [], { timeoutMs: 1000 }).catch(() => failures++)
  }
  writeFileSync(sign, '')
  await new Promise((ready) => redis.subscribe('news', { message() {}, ready, broken() {} }))
  console.log('back')
  await redis.close()
  if (GlideClient) client.close()
}
`
