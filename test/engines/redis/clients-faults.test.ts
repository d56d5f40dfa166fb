// @module-tag full
// @module-tag redis

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { clientKinds, failureOf, type OpenTransport, openTransport } from './clients-support.ts'

const quickly = { timeoutMs: 200 }

describe.each(clientKinds)('network faults with $title', (kind) => {
  let server: RunningServer
  let proxy: Proxy
  let transport: OpenTransport
  let disconnects: number

  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())
  beforeEach(async () => {
    await server.call('flushall')
    proxy = await startProxy({ targetPort: server.port })
    transport = await openTransport(kind, { port: proxy.port })
    disconnects = 0
    transport.onDisconnect(() => {
      disconnects += 1
    })
    await transport.run('ping')
  })
  afterEach(async () => {
    await transport[Symbol.asyncDispose]()
    await proxy.stop()
  })

  const works = (): Promise<unknown> =>
    until(() => transport.run('ping'), { what: 'a command to succeed again' })

  it('a lost reply fails the command, which is not resent', async () => {
    proxy.cutAfterServer('incr')
    const { failure } = await failureOf(transport.run('incr', 'n'))
    expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
    await works()
    expect(await transport.run('get', 'n')).toBe('1')
    expect(disconnects).toBe(1)
  })

  it('a request that was dropped never runs later', async () => {
    proxy.cutBeforeServer('incr')
    const { failure } = await failureOf(transport.run('incr', 'n'))
    expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
    await works()
    expect(await transport.run('get', 'n')).toBe(null)
  })

  it('all commands in flight fail when the connection drops', async () => {
    proxy.blackHole('replies', 'incr')
    const answers = Array.from({ length: 50 }, () => failureOf(transport.run('incr', 'n')))
    await until(async () => (await server.call('get', 'n')) === '50', { what: 'all to have run' })
    proxy.dropConnections()
    for (const { failure } of await Promise.all(answers)) {
      expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
    }
    proxy.heal()
    await works()
    expect(await transport.run('get', 'n')).toBe('50')
  })

  it.each(['requests', 'replies', 'both'] as const)(
    'a black hole for %s causes a timeout and a reconnect',
    async (side) => {
      proxy.blackHole(side, ({ args }) => args[0] === 'incr')
      // The timeout starts inside command(), so the measurement must start before that call.
      const startedAt = performance.now()
      const { failure } = await failureOf(transport.command('incr', ['n'], quickly))
      expect(failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
      expect(performance.now() - startedAt).toBeGreaterThan(quickly.timeoutMs / 2)
      expect(disconnects).toBe(1)
      await works()
      expect(proxy.counters.connections).toBe(2)
      proxy.heal({ stuck: 'drop' })
      expect(await transport.run('get', 'n')).toBe(side === 'replies' ? '1' : null)
    },
  )

  it('a total black hole causes neither a hang nor leaked connections', async () => {
    proxy.blackHole('both')
    const first = await failureOf(transport.command('incr', ['n'], quickly))
    expect(first.failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
    const second = await failureOf(transport.command('incr', ['n'], quickly))
    expect(second.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    proxy.heal({ stuck: 'drop' })
    await works()
    expect(await transport.run('get', 'n')).toBe(null)
    await until(() => proxy.counters.open === 1, { what: 'only one connection to be left' })
  })

  it('a late reply to a timed-out command is not matched to another command', async () => {
    proxy.blackHole('replies', 'slow')
    await server.call('set', 'slow', 'wrong')
    await transport.run('set', 'fast', 'right')
    const slow = failureOf(transport.command('get', ['slow'], quickly))
    const answers = setInterval(() => void transport.run('ping').catch(() => {}), 20)
    expect((await slow).failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
    proxy.heal({ stuck: 'deliver' })
    expect(await transport.command('get', ['fast'], { timeoutMs: 10_000 })).toBe('right')
    clearInterval(answers)
  })

  it('a timed-out request may still run, as mayHaveRun reports', async () => {
    proxy.blackHole('requests', 'incr')
    const { failure } = await failureOf(transport.command('incr', ['n'], quickly))
    expect(failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
    proxy.heal({ stuck: 'deliver' })
    await until(async () => (await server.call('get', 'n')) === '1', { what: 'the late run' })
    await works()
    expect(await transport.run('get', 'n')).toBe('1')
  })

  it('a slow connection is kept as long as replies arrive', async () => {
    await inStallWindow(100, async (scale) => {
      proxy.heal()
      await works()
      await server.call('flushall')
      const { connections } = proxy.counters
      disconnects = 0
      proxy.delay({ replyMs: 400 * scale })
      const others: Promise<unknown>[] = []
      const traffic = setInterval(
        () => others.push(transport.command('ping', [], { timeoutMs: 5000 }).catch(String)),
        20,
      )
      using _traffic = { [Symbol.dispose]: () => clearInterval(traffic) }
      await transport.command('ping', [], { timeoutMs: 5000 })
      const slow = await failureOf(transport.command('incr', ['n'], { timeoutMs: 200 * scale }))
      clearInterval(traffic)
      expect(slow.failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
      expect(new Set(await Promise.all(others))).toEqual(new Set(['PONG']))
      expect(await transport.command('get', ['n'], { timeoutMs: 5000 })).toBe('1')
      expect(disconnects).toBe(0)
      expect(proxy.counters.connections).toBe(connections)
    })
  })

  it('a refused connection fails commands, which never run later', async () => {
    await proxy.refuse()
    proxy.dropConnections()
    await until(() => disconnects === 1, { what: 'the break to be noticed' })
    const first = await failureOf(transport.run('incr', 'n'))
    expect(first.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    const second = await failureOf(transport.run('incr', 'n'))
    expect(second.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    await proxy.accept()
    await works()
    expect(await transport.run('get', 'n')).toBe(null)
  })
})

describe.each(clientKinds)('server outages with $title', (kind) => {
  it('a killed server fails pending commands, and is reconnected after a restart', async () => {
    await using server = await startServer()
    await using transport = await openTransport(kind, { port: server.port })
    await transport.run('set', 'a', '1')
    server.pause()
    const pending = failureOf(transport.command('get', ['a'], { timeoutMs: 5000 }))
    await server.kill()
    const { failure } = await pending
    // GLIDE's thread may not have sent it before the kill, and then retries until it times out.
    const expectedKind =
      kind.module === '@valkey/valkey-glide' ? /^(connection|timeout)$/ : /^connection$/
    expect(failure).toMatchObject({ kind: expect.stringMatching(expectedKind), mayHaveRun: true })
    const next = await failureOf(transport.run('get', 'a'))
    expect(next.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    await server.start()
    await until(() => transport.run('ping'), { what: 'the restart to be found' })
  })

  it('the first command fails instead of waiting if the server is down', async () => {
    await using server = await startServer()
    await server.kill()
    await using transport = await openTransport(kind, { port: server.port })
    const { failure } = await failureOf(transport.command('get', ['a'], { timeoutMs: 5000 }))
    expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    // GLIDE keeps retrying and reports only a timeout.
    const isGlide = kind.module === '@valkey/valkey-glide'
    const reason = isGlide ? /no connection within|timed out/ : /ECONNREFUSED/
    expect(failure.message).toMatch(reason)
  })

  it('the first command times out and never runs if the server is frozen', async () => {
    await using server = await startServer()
    server.pause()
    await using transport = await openTransport(
      kind,
      { port: server.port },
      { connectTimeoutMs: 300 },
    )
    const short = failureOf(transport.command('incr', ['n'], { timeoutMs: 100 }))
    const long = failureOf(transport.command('incr', ['n'], { timeoutMs: 5000 }))
    expect((await short).failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    expect((await long).failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    server.resume()
    await until(() => transport.run('ping'), { what: 'the server to be found awake' })
    expect(await transport.run('get', 'n')).toBe(null)
  })
})
