// @module-tag redis

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type Proxy, startProxy } from '../../support/proxy.ts'
import { type RunningServer, startServer } from '../../support/servers.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { clientKinds, failureOf, type OpenPort, openPort } from './clients-support.ts'

const quickly = { timeoutMs: 200 }

describe.each(clientKinds)('network faults with $title', (kind) => {
  let server: RunningServer
  let proxy: Proxy
  let port: OpenPort
  let breaks: number

  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())
  beforeEach(async () => {
    await server.call('flushall')
    proxy = await startProxy({ targetPort: server.port })
    port = await openPort(kind, { port: proxy.port })
    breaks = 0
    port.onDisconnect(() => {
      breaks += 1
    })
    await port.run('ping')
  })
  afterEach(async () => {
    await port[Symbol.asyncDispose]()
    await proxy.stop()
  })

  const works = (): Promise<unknown> =>
    until(() => port.run('ping'), { what: 'a command to succeed again' })

  it('a lost reply fails the command, which is not resent', async () => {
    proxy.cutAfterServer('incr')
    const { failure } = await failureOf(port.run('incr', 'n'))
    expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
    await works()
    expect(await port.run('get', 'n')).toBe('1')
    expect(breaks).toBe(1)
  })

  it('a request that was dropped never runs later', async () => {
    proxy.cutBeforeServer('incr')
    const { failure } = await failureOf(port.run('incr', 'n'))
    expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
    await works()
    expect(await port.run('get', 'n')).toBe(null)
  })

  it('all commands in flight fail when the connection drops', async () => {
    proxy.blackHole('replies', 'incr')
    const answers = Array.from({ length: 50 }, () => failureOf(port.run('incr', 'n')))
    await until(async () => (await server.call('get', 'n')) === '50', { what: 'all to have run' })
    proxy.dropConnections()
    for (const { failure } of await Promise.all(answers)) {
      expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: true })
    }
    proxy.heal()
    await works()
    expect(await port.run('get', 'n')).toBe('50')
  })

  it.each(['requests', 'replies', 'both'] as const)(
    'a black hole for %s causes a timeout and a reconnect',
    async (side) => {
      proxy.blackHole(side, ({ args }) => args[0] === 'incr')
      const { failure, afterMs } = await failureOf(port.command('incr', ['n'], quickly))
      expect(failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
      expect(afterMs).toBeGreaterThanOrEqual(195)
      expect(breaks).toBe(1)
      await works()
      expect(proxy.counters.connections).toBe(2)
      proxy.heal({ stuck: 'drop' })
      expect(await port.run('get', 'n')).toBe(side === 'replies' ? '1' : null)
    },
  )

  it('a total black hole causes neither a hang nor leaked connections', async () => {
    proxy.blackHole('both')
    const first = await failureOf(port.command('incr', ['n'], quickly))
    expect(first.failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
    const second = await failureOf(port.command('incr', ['n'], quickly))
    expect(second.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    proxy.heal({ stuck: 'drop' })
    await works()
    expect(await port.run('get', 'n')).toBe(null)
    await until(() => proxy.counters.open === 1, { what: 'only one connection to be left' })
  })

  it('a late reply to a timed-out command is not matched to another command', async () => {
    proxy.blackHole('replies', 'slow')
    await server.call('set', 'slow', 'wrong')
    await port.run('set', 'fast', 'right')
    const slow = failureOf(port.command('get', ['slow'], quickly))
    const answers = setInterval(() => void port.run('ping').catch(() => {}), 20)
    expect((await slow).failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
    proxy.heal({ stuck: 'deliver' })
    expect(await port.command('get', ['fast'], { timeoutMs: 10_000 })).toBe('right')
    clearInterval(answers)
  })

  it('a timed-out request may still run, as mayHaveRun reports', async () => {
    proxy.blackHole('requests', 'incr')
    const { failure } = await failureOf(port.command('incr', ['n'], quickly))
    expect(failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
    proxy.heal({ stuck: 'deliver' })
    await until(async () => (await server.call('get', 'n')) === '1', { what: 'the late run' })
    await works()
    expect(await port.run('get', 'n')).toBe('1')
  })

  it('a slow connection is kept as long as replies arrive', async () => {
    await inStallWindow(100, async (scale) => {
      proxy.heal()
      await works()
      await server.call('flushall')
      const { connections } = proxy.counters
      breaks = 0
      proxy.delay({ replyMs: 400 * scale })
      const others: Promise<unknown>[] = []
      const traffic = setInterval(
        () => others.push(port.command('ping', [], { timeoutMs: 5000 }).catch(String)),
        20,
      )
      using _traffic = { [Symbol.dispose]: () => clearInterval(traffic) }
      await port.command('ping', [], { timeoutMs: 5000 })
      const slow = await failureOf(port.command('incr', ['n'], { timeoutMs: 200 * scale }))
      clearInterval(traffic)
      expect(slow.failure).toMatchObject({ kind: 'timeout', mayHaveRun: true })
      expect(new Set(await Promise.all(others))).toEqual(new Set(['PONG']))
      expect(await port.command('get', ['n'], { timeoutMs: 5000 })).toBe('1')
      expect(breaks).toBe(0)
      expect(proxy.counters.connections).toBe(connections)
    })
  })

  it('a refused connection fails commands, which never run later', async () => {
    await proxy.refuse()
    proxy.dropConnections()
    await until(() => breaks === 1, { what: 'the break to be noticed' })
    const first = await failureOf(port.run('incr', 'n'))
    expect(first.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    const second = await failureOf(port.run('incr', 'n'))
    expect(second.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    await proxy.accept()
    await works()
    expect(await port.run('get', 'n')).toBe(null)
  })
})

describe.each(clientKinds)('server outages with $title', (kind) => {
  it('a killed server fails pending commands, and is reconnected after a restart', async () => {
    await using server = await startServer()
    await using port = await openPort(kind, { port: server.port })
    await port.run('set', 'a', '1')
    server.pause()
    const pending = failureOf(port.command('get', ['a'], { timeoutMs: 5000 }))
    await server.kill()
    const { failure } = await pending
    // GLIDE's own thread may not have sent it before the kill, and then tries until its time is over.
    const told = kind.module === '@valkey/valkey-glide' ? /^(connection|timeout)$/ : /^connection$/
    expect(failure).toMatchObject({ kind: expect.stringMatching(told), mayHaveRun: true })
    const next = await failureOf(port.run('get', 'a'))
    expect(next.failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    await server.start()
    await until(() => port.run('ping'), { what: 'the restart to be found' })
  })

  it('the first command fails instead of waiting if the server is down', async () => {
    await using server = await startServer()
    await server.kill()
    await using port = await openPort(kind, { port: server.port })
    const { failure } = await failureOf(port.command('get', ['a'], { timeoutMs: 5000 }))
    expect(failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    // GLIDE tries again and again and says only that it took too long.
    const isGlide = kind.module === '@valkey/valkey-glide'
    const reason = isGlide ? /no connection within|timed out/ : /ECONNREFUSED/
    expect(failure.message).toMatch(reason)
  })

  it('the first command times out and never runs if the server is frozen', async () => {
    await using server = await startServer()
    server.pause()
    await using port = await openPort(kind, { port: server.port }, { connectTimeoutMs: 300 })
    const short = failureOf(port.command('incr', ['n'], { timeoutMs: 100 }))
    const long = failureOf(port.command('incr', ['n'], { timeoutMs: 5000 }))
    expect((await short).failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    expect((await long).failure).toMatchObject({ kind: 'connection', mayHaveRun: false })
    server.resume()
    await until(() => port.run('ping'), { what: 'the server to be found awake' })
    expect(await port.run('get', 'n')).toBe(null)
  })
})
