// @module-tag redis
import { createHash } from 'node:crypto'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type RunningServer, startReplica, startServer } from '../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../support/servers/servers-under-test.ts'
import { until } from '../../support/until.ts'
import type { OpenTransport } from './clients-support.ts'
import { clientKinds, clientKindsByProtocol, failureOf, openTransport } from './clients-support.ts'

const sha1 = (source: string): string => createHash('sha1').update(source).digest('hex')

describeServers('replies', (name) => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer({ server: name })
  })
  afterAll(() => server.stop())

  describe.each(clientKindsByProtocol)('through $title', (kind) => {
    let transport: OpenTransport
    beforeEach(async () => {
      await server.call('flushall')
      transport = await openTransport(kind, { port: server.port })
    })
    afterEach(() => transport[Symbol.asyncDispose]())

    it('returns strings, numbers, null and arrays unchanged', async () => {
      expect(await transport.run('set', 'a', 'x')).toBe('OK')
      expect(await transport.run('get', 'a')).toBe('x')
      expect(await transport.run('get', 'b')).toBe(null)
      expect(await transport.run('incrby', 'n', 2 ** 52)).toBe(2 ** 52)
      expect(await transport.run('mget', 'a', 'b')).toEqual(['x', null])
      expect(await transport.run('scan', 0, 'count', 100)).toEqual([
        '0',
        expect.arrayContaining(['a', 'n']),
      ])
      expect(await transport.run('exists', 'nothing')).toBe(0)
    })

    it('preserves any character in keys and values', async () => {
      const name = 'a b\0\r\n"{ü€😀}'
      await transport.run('set', name, name)
      expect(await transport.run('get', name)).toBe(name)
    })

    it('converts RESP3 types to their RESP2 form', async () => {
      await transport.run('hset', 'h', 'f', 'v', 'g', 'w')
      expect(await transport.run('hgetall', 'h')).toEqual(['f', 'v', 'g', 'w'])
      await transport.run('sadd', 's', 'only')
      expect(await transport.run('smembers', 's')).toEqual(['only'])
      await transport.run('zadd', 'z', '1.5', 'm')
      expect(await transport.run('zscore', 'z', 'm')).toBe('1.5')
      const nested = 'redis.setresp(3); return { { double = 2.5 }, true, false, { 1, { "x" } } }'
      const [double, yes, no, list] = (await transport.run('eval', nested, 0)) as unknown[]
      expect(double).toBe('2.5')
      expect(Number(yes)).toBe(1)
      expect(Number(no)).toBe(0)
      expect(list).toEqual([1, ['x']])
    })

    it('runs scripts by digest and reports an unknown digest', async () => {
      const source = `return { 'held', tonumber(ARGV[1]), KEYS[1] } -- ${kind.title}`
      const { failure } = await failureOf(transport.run('evalsha', sha1(source), 1, 'k', 7))
      expect(failure).toMatchObject({ kind: 'noscript', mayHaveRun: false })
      expect(await transport.run('eval', source, 1, 'k', 7)).toEqual(['held', 7, 'k'])
      expect(await transport.run('evalsha', sha1(source), 1, 'k', 7)).toEqual(['held', 7, 'k'])
    })

    it('classifies server errors by whether the command may have run', async () => {
      await transport.run('set', 'a', 'x')
      const wrong = await failureOf(transport.run('lpush', 'a', 'y'))
      expect(wrong.failure).toMatchObject({ kind: 'other', mayHaveRun: false })
      expect(wrong.failure.message).toMatch(/^WRONGTYPE/)

      const half = "redis.call('set', 'b', '1'); return redis.call('lpush', 'a', 'y')"
      const halfRun = await failureOf(transport.run('eval', half, 2, 'a', 'b'))
      expect(halfRun.failure).toMatchObject({ kind: 'other', mayHaveRun: true })
      expect(await transport.run('get', 'b')).toBe('1')

      const unknown = await failureOf(transport.run('nosuchcommand'))
      expect(unknown.failure).toMatchObject({ kind: 'other', mayHaveRun: false })
    })

    it('fails on an unknown database instead of using another', async () => {
      await using lost = await openTransport(kind, { port: server.port, db: 999 })
      const { failure } = await failureOf(lost.run('set', 'stray', '1'))
      expect(failure.mayHaveRun).toBe(false)
      // GLIDE keeps retrying and reports only a timeout.
      if (kind.module !== '@valkey/valkey-glide') {
        expect(failure).toMatchObject({ kind: 'other' })
        expect(failure.message).toMatch(/DB index/)
      }
      expect(await server.call('exists', 'stray')).toBe(0)
    })
  })
})

describeOnce('server states', () => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())
  beforeEach(() => server.call('flushall'))

  it.each(clientKinds)(
    '$title reports a permission failure for what the ACL denies',
    async (kind) => {
      await server.call(
        'acl',
        'setuser',
        'worker',
        'on',
        '>pa:ss w#rd',
        '~app:*',
        '+@all',
        '-flushall',
      )
      const login = { username: 'worker', password: 'pa:ss w#rd' }
      await using transport = await openTransport(kind, { port: server.port, ...login })
      expect(await transport.run('set', 'app:a', '1')).toBe('OK')
      for (const answer of [transport.run('flushall'), transport.run('set', 'other', '1')]) {
        const { failure } = await failureOf(answer)
        expect(failure).toMatchObject({ kind: 'permission', mayHaveRun: false })
      }
      const inside = await failureOf(transport.run('eval', "return redis.call('flushall')", 0))
      expect(inside.failure).toMatchObject({ kind: 'permission', mayHaveRun: true })
    },
  )

  it.each(clientKinds)('$title reports a wrong password without revealing it', async (kind) => {
    await server.call('acl', 'setuser', 'worker', 'on', 'resetpass', '>right', '~*', '+@all')
    await using transport = await openTransport(kind, {
      port: server.port,
      username: 'worker',
      password: 'tops3cret',
    })
    const { failure } = await failureOf(transport.run('get', 'a'))
    expect(failure).toMatchObject({ kind: 'permission', mayHaveRun: false })
    const { inspect } = await import('node:util')
    expect(inspect(failure, { depth: 9 })).not.toContain('tops3cret')
    await server.call('acl', 'setuser', 'worker', '>tops3cret')
    await until(() => transport.run('set', 'a', '1'), { what: 'the login to succeed' })
  })

  it.each(clientKinds)('$title reports that the server is out of memory', async (kind) => {
    await using full = await startServer({ args: ['--maxmemory', '100kb'] })
    await using transport = await openTransport(kind, { port: full.port })
    const { failure } = await failureOf(transport.run('set', 'a', 'x'))
    expect(failure).toMatchObject({ kind: 'memory', mayHaveRun: false })
    const script = await failureOf(
      transport.run('eval', "return redis.call('set', KEYS[1], 1)", 1, 'k'),
    )
    expect(script.failure).toMatchObject({ kind: 'memory', mayHaveRun: false })
  })

  it('a replica is unavailable until it is promoted', async () => {
    await using replica = await startReplica(server)
    for (const kind of clientKinds) {
      await replica.call('replicaof', server.host, server.port)
      await using transport = await openTransport(kind, { port: replica.port })
      const { failure } = await failureOf(transport.run('set', 'a', '1'))
      expect(failure, kind.title).toMatchObject({ kind: 'unavailable', mayHaveRun: false })
      await replica.call('replicaof', 'no', 'one')
      // A connection that failed its access check is retried shortly.
      await until(() => transport.run('set', 'a', '1'), { what: `${kind.title} to be served` })
    }
  })

  it('a server busy with a script or with too many clients is unavailable', async () => {
    await using busy = await startServer({ args: ['--lua-time-limit', '20'] })
    const ports = await Promise.all(
      clientKinds.map((kind) => openTransport(kind, { port: busy.port })),
    )
    for (const transport of ports) await transport.run('ping')
    const endless = busy.call('eval', 'while true do end', 0).catch(() => {})
    for (const [at, transport] of ports.entries()) {
      const title = clientKinds[at]?.title
      const busyAnswer = await until(
        async () => {
          const { failure } = await failureOf(transport.run('get', 'a'))
          return failure.kind !== 'timeout' && failure
        },
        { what: 'the server to say that it is busy' },
      )
      expect(busyAnswer, title).toMatchObject({ kind: 'unavailable', mayHaveRun: false })
    }
    await busy.call('script', 'kill')
    await endless
    for (const transport of ports) await transport[Symbol.asyncDispose]()
    await busy.call('config', 'set', 'maxclients', '1')
    for (const kind of clientKinds) {
      await using refused = await openTransport(kind, { port: busy.port })
      const holder = await openTransport(kind, { port: busy.port })
      await until(() => holder.run('ping'), { what: 'a free connection slot' })
      const { failure } = await failureOf(refused.run('ping'))
      expect(failure.mayHaveRun, kind.title).toBe(false)
      expect(['unavailable', 'connection']).toContain(failure.kind)
      await holder[Symbol.asyncDispose]()
    }
  })
})
