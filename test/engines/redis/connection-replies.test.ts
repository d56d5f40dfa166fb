// @module-tag redis

import { EngineError, LeaseLostError } from 'holdfast'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import {
  clients,
  loadScripts,
  mustAcquire,
  type Opened,
  open,
  type Settings,
  script,
  timesRun,
} from '../../support/clients/holdfasts.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { watch } from '../../support/simulation/rig.ts'
import { withStallWindows } from '../../support/timing.ts'
import { until } from '../../support/until.ts'

/** So long that nothing in a test becomes free by waiting for the end of a lease. */
const LONG_MS = 120_000

describe.each(clients)('over an unreliable network, a Holdfast on %s', (clientKind) => {
  let server: RunningServer
  let proxy: Proxy
  let stack: AsyncDisposableStackLike

  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())
  beforeEach(async () => {
    await server.call('flushall')
    await server.call('config', 'resetstat')
    await loadScripts(server)
    proxy = await startProxy({ targetPort: server.port })
    stack = []
  })
  afterEach(async () => {
    proxy.heal({ stuck: 'drop' })
    for (const one of stack.reverse()) await one[Symbol.asyncDispose]()
    await proxy.stop()
  })

  /** A process behind the network that may fail. */
  const far = (settings?: Settings): Promise<Opened> => opened(proxy.port, settings)
  /** A process that sees the server without faults. */
  const near = (settings?: Settings): Promise<Opened> => opened(server.port, settings)
  const opened = async (port: number, settings: Settings = {}): Promise<Opened> => {
    const one = await open(clientKind, { port }, { ttlMs: LONG_MS, ...settings })
    stack.push(one)
    await until(() => one.holdfast.inspect('warm-up').then(() => true), { what: 'a connection' })
    return one
  }
  const holder = (name: string): Promise<string> => server.cli('get', `holdfast:${name}`)
  const exists = async (name: string): Promise<boolean> => (await holder(name)) !== ''

  describe('when a reply is lost', () => {
    it('acquires the lock exactly once', async () => {
      const { holdfast } = await far()
      proxy.cutAfterServer(script('acquire'))
      const lease = await mustAcquire(holdfast, 'job')
      expect(proxy.counters.cuts).toBe(1)
      expect(await holder('job')).toBe(lease.identity)
      // A second grant would have issued a second fencing token.
      expect((await holdfast.inspect('job'))?.holders[0]?.fence).toBe(lease.fence)
      expect(lease.held).toBe(true)
    })

    it('joins the queue once, at its original position', async () => {
      const [{ holdfast, events }, others] = [await far(), await near()]
      const lease = await mustAcquire(others.holdfast, 'job')
      proxy.cutAfterServer(script('acquire'))
      const order: string[] = []
      const first = holdfast.mutex('job', { label: 'first' }).run(() => order.push('first'))
      await until(() => events.includes('waiting: job'), { what: 'the first to wait' })
      const second = others.holdfast.mutex('job').run(() => order.push('second'))
      await until(async () => (await others.holdfast.inspect('job'))?.waiting === 2, {
        what: 'the second to wait',
      })
      await lease.release()
      await Promise.all([first, second])
      expect(order).toEqual(['first', 'second'])
      expect(proxy.counters.cuts).toBe(1)
      expect(await exists('job')).toBe(false)
    })

    it('completes renew() and keeps the lease', async () => {
      const { holdfast, events } = await far()
      const lease = await mustAcquire(holdfast, 'job')
      proxy.cutAfterServer(script('renew'))
      await lease.renew()
      expect(proxy.counters.cuts).toBe(1)
      expect(lease.held).toBe(true)
      expect(events).not.toContain('lost: refused')
    })

    it('retries an automatic renewal until it is confirmed', async () => {
      const { holdfast, events } = await far()
      proxy.cutAfterServer(script('renew'), 2)
      const lease = await mustAcquire(holdfast, 'job', { ttlMs: 3000 })
      await until(() => events.includes('secured: job'), { what: 'the lease to be secured' })
      expect(proxy.counters.cuts).toBe(2)
      expect(events.filter((each) => each.startsWith('jeopardy'))).toEqual(['jeopardy: job'])
      expect(lease.state).toBe('held')
      expect(await holder('job')).toBe(lease.identity)
    })

    it('reports a successful release, and does not affect the next holder', async () => {
      const [{ holdfast }, others] = [await far(), await near()]
      const lease = await mustAcquire(holdfast, 'job')
      const runsBefore = await timesRun(server, 'evalsha')
      const next = others.holdfast.mutex('job').acquire()
      await until(() => others.events.includes('waiting: job'), { what: 'the next to wait' })
      proxy.cutAfterServer(script('release'))
      expect(await lease.release()).toBe(true)
      expect(proxy.counters.cuts).toBe(1)
      const successor = await next
      // An acquire, a release whose reply was lost, and the retry of that release.
      expect(await timesRun(server, 'evalsha')).toBeGreaterThanOrEqual(runsBefore + 3)
      expect(await holder('job')).toBe(successor.identity)
      expect(successor.held).toBe(true)
      expect(await successor.release()).toBe(true)
    })

    it('releases a lock that it may have acquired after the call has failed', async () => {
      await withStallWindows(async ({ scale, openWindow }) => {
        proxy.heal({ stuck: 'drop' })
        const settings = { requestTimeoutMs: 300 * scale, commandTimeoutMs: 150 * scale }
        const [{ holdfast }, others] = [await far(settings), await near()]
        proxy.blackHole('replies', script('acquire'))
        const beforeCleanUp = openWindow(150 * scale)
        const failed = holdfast.mutex('job').tryAcquire()
        failed.catch(() => {})
        await beforeCleanUp(() =>
          until(() => exists('job'), { what: 'the server to have granted it' }),
        )
        await expect(failed).rejects.toMatchObject({
          code: 'HOLDFAST_ENGINE_FAILED',
          outcome: 'unknown',
        })
        const lease = await others.holdfast.mutex('job').acquire({ timeoutMs: 10_000 })
        expect(lease.held).toBe(true)
      })
    })

    it('releases a lock that was granted to a cancelled call', async () => {
      const [{ holdfast }, others] = [await far({ commandTimeoutMs: LONG_MS }), await near()]
      proxy.blackHole('replies', script('acquire'))
      const cancel = new AbortController()
      const call = watch(holdfast.mutex('job').acquire({ signal: cancel.signal }))
      await until(() => exists('job'), { what: 'the server to have granted it' })
      cancel.abort(new Error('not wanted any more'))
      await until(() => call.settled, { what: 'the call to be cancelled' })
      expect(call.error).toBe(cancel.signal.reason)
      proxy.heal({ stuck: 'deliver' })
      const lease = await others.holdfast.mutex('job').acquire({ timeoutMs: 10_000 })
      expect(lease.held).toBe(true)
    })
  })

  describe('when a request is late', () => {
    it.each([
      ['does not wait', undefined],
      ['waits', 300],
    ])('acquires nothing for a caller that %s and has given up', async (_, timeoutMs) => {
      const { holdfast } = await far({ requestTimeoutMs: 300, commandTimeoutMs: 300 })
      proxy.delay({ requestMs: 2000, match: script('acquire') })
      const before = await timesRun(server, 'evalsha')
      const mutex = holdfast.mutex('job')
      const call = timeoutMs === undefined ? mutex.tryAcquire() : mutex.acquire({ timeoutMs })
      await expect(call).rejects.toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
      // Closing prevents the background cleanup.
      await holdfast.close()
      proxy.heal()
      await until(async () => (await server.cli('client', 'list')).split('\n').length <= 2, {
        what: 'the last request to have arrived',
      })
      expect(await timesRun(server, 'evalsha')).toBeGreaterThan(before)
      expect(await server.call('keys', '*')).toEqual(['{holdfast:}~history'])
    })
  })

  describe('when replies are slow', () => {
    /** Reads the server first, because the remaining time only shrinks between the two reads. */
    const expectHonest = async (lease: { name: string; remainingMs: number }) => {
      const serverLeft = Number(await server.call('pttl', `holdfast:${lease.name}`))
      expect(lease.remainingMs).toBeLessThanOrEqual(serverLeft)
      expect(lease.remainingMs).toBeGreaterThan(0)
    }

    it('measures a lease from when the request was sent', async () => {
      const { holdfast } = await far({ ttlMs: 6000, commandTimeoutMs: 5000, renew: false })
      proxy.delay({ replyMs: 600, match: script('acquire') })
      const lease = await mustAcquire(holdfast, 'job')
      await expectHonest(lease)
      proxy.delay({ replyMs: 600, match: script('renew') })
      await lease.renew()
      await expectHonest(lease)
    })

    it('measures a pushed lease from no later than its grant', async () => {
      const [{ holdfast, events }, others] = [await far({ ttlMs: 5000 }), await near()]
      const lease = await mustAcquire(others.holdfast, 'job')
      const next = holdfast.mutex('job').acquire()
      await until(() => events.includes('waiting: job'), { what: 'the next to wait' })
      // Block polls, so that only the message can deliver the grant.
      proxy.delay({ replyMs: 600, match: ({ args }) => args[0] === 'message' })
      proxy.blackHole('requests', script('renew'))
      await lease.release()
      await expectHonest(await next)
    })

    it('grants nothing if the reply takes longer than the TTL', async () => {
      const settings = { ttlMs: 300, requestTimeoutMs: 900, commandTimeoutMs: 2000 }
      const { holdfast } = await far(settings)
      proxy.delay({ replyMs: 500, match: script('acquire') })
      await expect(holdfast.mutex('job').tryAcquire()).rejects.toBeInstanceOf(EngineError)
      proxy.heal()
      const free = async () => !(await exists('job'))
      await until(free, { what: 'the lock to be free' })
    })
  })

  describe('when its lease has expired', () => {
    it('releases immediately, without an error or a reply from the server', async () => {
      const { holdfast } = await far({ ttlMs: 50, renew: false })
      const lease = await mustAcquire(holdfast, 'job')
      await until(() => !lease.held, { what: 'the lease to end' })
      proxy.blackHole('both')
      expect(await lease.release()).toBe(false)
    })

    it('rejects run() with the error of the callback, or else with LeaseLostError', async () => {
      const { holdfast } = await far({ ttlMs: 50, renew: false })
      const outlast = async () => {
        await until(async () => !(await exists('job')), { what: 'the lease to end' })
      }
      const failing = holdfast.mutex('job').run(async () => {
        await outlast()
        throw new Error('of the work')
      })
      await expect(failing).rejects.toThrow('of the work')
      const lost = holdfast.mutex('job').run(outlast)
      await expect(lost).rejects.toBeInstanceOf(LeaseLostError)
    })
  })

  describe('when its caller cancels after the grant', () => {
    it('keeps the lease, and can still release it', async () => {
      const { holdfast } = await far()
      const cancel = new AbortController()
      const lease = await holdfast.mutex('job').acquire({ signal: cancel.signal })
      cancel.abort()
      expect(lease.held).toBe(true)
      expect(await lease.release()).toBe(true)
      expect(await exists('job')).toBe(false)
    })

    it('releases when the callback returns or throws', async () => {
      const { holdfast } = await far()
      for (const works of [true, false]) {
        const cancel = new AbortController()
        const work = holdfast.mutex('job').run(
          async () => {
            cancel.abort(new Error('stop'))
            if (!works) throw cancel.signal.reason as Error
            return 'done'
          },
          { signal: cancel.signal },
        )
        if (works) expect(await work).toBe('done')
        else await expect(work).rejects.toThrow('stop')
        expect(await exists('job')).toBe(false)
      }
    })
  })
})

type AsyncDisposableStackLike = { [Symbol.asyncDispose](): Promise<void> }[]
