// @module-tag redis
import { connect } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { Dispatcher } from '../../../../src/engines/redis/batching/dispatcher.ts'
import { queueEntry } from '../../../../src/testing/contract/steps.ts'
import { timesRun } from '../../../support/clients/holdfasts.ts'
import { startProxy } from '../../../support/network/proxy.ts'
import { fullIf } from '../../../support/repeats.ts'
import { type Pair, startPair } from '../../../support/servers/roles.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import {
  cutReplication,
  endFirstPause,
  granted,
  HOUR_MS,
  KINDS,
  promote,
  protectedClient,
  TIMEOUTS,
} from './support.ts'

const MINUTE = { ttlMs: 60_000, renew: false }
const LOST = { code: 'HOLDFAST_LEASE_LOST' }

describe.each(KINDS)('a lost %s', (kind, tryLock) => {
  const tier = fullIf(kind !== 'mutex' && kind !== 'semaphore')

  it('is not reclaimed beside a newer holder that lacks the option', tier, async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using proxy = await startProxy({ targetPort: server.port })
    await using holder = await protectedClient(proxy.url)
    const first = await granted(tryLock(holder, 'a', MINUTE))
    await proxy.refuse()
    await server.restart({ keepData: false })
    await using rival = await connect(server.url, TIMEOUTS)
    const second = await granted(tryLock(rival, 'a', MINUTE))
    await proxy.accept()
    await expect(first.renew()).rejects.toMatchObject(LOST)
    await second.renew()
  })

  it('goes to its latest holder, even if an earlier one reclaims it first', tier, async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using one = await protectedClient(server.url)
    await using proxy = await startProxy({ targetPort: server.port })
    await using other = await protectedClient(proxy.url)
    const evicted = await granted(tryLock(one, 'a', MINUTE))
    await other.forceRelease('a')
    const latest = await granted(tryLock(other, 'a', MINUTE))
    await proxy.refuse()
    await server.restart({ keepData: false })
    await evicted.renew()
    await proxy.accept()
    await latest.renew()
    await expect(evicted.renew()).rejects.toMatchObject(LOST)
    expect((await other.inspect('a'))?.holders).toMatchObject([{ fence: latest.fence }])
  })

  it.each(['before', 'after'])('stays force-released %s a promotion', tier, async (moment) => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holder = await protectedClient(server.url)
    await using operator = await connect(server.url, TIMEOUTS)
    const lease = await granted(tryLock(holder, 'a', MINUTE))
    if (moment === 'after') await promote(server)
    expect((await operator.forceRelease('a')).broken).toHaveLength(1)
    if (moment === 'before') await promote(server)
    await expect(lease.renew()).rejects.toMatchObject(LOST)
  })

  it(
    'is not granted to a new caller after an empty restart while its holder is unresponsive',
    tier,
    async () => {
      await using server = await startServer()
      await using proxy = await startProxy({ targetPort: server.port })
      await endFirstPause(server.url)
      await using holder = await protectedClient(proxy.url)
      const lease = await granted(tryLock(holder, 'a', MINUTE))
      // To the server, this is the same as a blocked event loop.
      await proxy.refuse()
      await server.restart({ keepData: false })
      await using newcomer = await protectedClient(server.url, { ttlMs: 60_000 })
      expect(await tryLock(newcomer, 'a')).toBe(null)
      expect((await newcomer.recovery())?.remainingMs).toBeGreaterThan(10_000)
      await proxy.accept()
      await lease.renew()
    },
  )
})

describe('reclaiming', () => {
  it('keeps the live holders of a semaphore whose snapshot lists a released one', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url)
    const semaphore = holdfast.semaphore('a', { capacity: 2 })
    const [live, released] = [await semaphore.acquire(MINUTE), await semaphore.acquire(MINUTE)]
    await server.call('save')
    await released.release()
    const lost = await semaphore.acquire(MINUTE)
    await server.kill()
    await server.start()
    for (const lease of [live, lost, live, lost]) await lease.renew()
    await holdfast.endRecovery()
    expect(await semaphore.tryAcquire()).toBe(null)
    expect([await live.release(), await lost.release()]).toEqual([true, true])
  })

  it('refuses a force-released permit after other grants and reclaims', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url)
    await using operator = await connect(server.url, TIMEOUTS)
    const semaphore = holdfast.semaphore('a', { capacity: 5 })
    const evicted = [await semaphore.acquire(MINUTE), await semaphore.acquire(MINUTE)]
    await operator.forceRelease('a')
    await semaphore.acquire(MINUTE)
    await server.call('save')
    const lost = await semaphore.acquire(MINUTE)
    await server.kill()
    await server.start()
    await lost.renew()
    for (const lease of evicted) await expect(lease.renew()).rejects.toMatchObject(LOST)
  })

  it('refuses a replaced writer whose lock delay is in the snapshot', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using proxy = await startProxy({ targetPort: server.port })
    await using first = await protectedClient(proxy.url)
    await using second = await protectedClient(server.url)
    const options = { ttlMs: 4000, lockDelayMs: 60_000, renew: false }
    const replaced = await first.readWriteLock('a').write.acquire(options)
    await server.call('save')
    await replaced.renew({ ttlMs: HOUR_MS })
    await second.forceRelease('a')
    const latest = await second.readWriteLock('a').write.acquire(MINUTE)
    const savedExpiry = performance.now() + options.ttlMs
    await proxy.refuse()
    await server.kill()
    await until(() => performance.now() > savedExpiry, { what: 'the saved lease to expire' })
    await server.start()
    await latest.renew()
    await latest.release()
    await proxy.accept()
    await expect(replaced.renew()).rejects.toMatchObject(LOST)
  })

  it('restores many long leases a limited number at a time', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url)
    const names = Array.from({ length: 1500 }, (_, index) => `many:${index}`)
    await Promise.all(names.map((name) => holdfast.mutex(name).acquire({ ttlMs: HOUR_MS })))
    // oxlint-disable-next-line typescript/unbound-method -- It is called with its instance.
    const { run } = Dispatcher.prototype
    let [inFlight, maxInFlight] = [0, 0]
    using spy = vi.spyOn(Dispatcher.prototype, 'run')
    spy.mockImplementation(function (this: Dispatcher, call) {
      maxInFlight = Math.max(maxInFlight, ++inFlight)
      return run.call(this, call).finally(() => inFlight--)
    })
    await server.restart({ keepData: false })
    const keys = names.map((name) => `holdfast:${name}`)
    await until(async () => (await server.call('exists', ...keys)) === keys.length, {
      what: 'every reclaim',
      timeoutMs: 40_000,
      everyMs: 100,
    })
    expect(maxInFlight).toBeLessThanOrEqual(1000)
  })

  it('keeps every lock that is held under one identity', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url)
    const first = queueEntry('a')
    const entries = [first, { ...first, name: 'b' }]
    for (const entry of entries) await holdfast.engine.acquire({ ...entry, wait: false })
    await promote(server)
    expect(await holdfast.engine.renew(entries)).toMatchObject([
      { state: 'held' },
      { state: 'held' },
    ])
  })

  it('restores extensions, handoffs and minimum holds without waiting for a renewal', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url)
    await (await holdfast.mutex('extended').acquire(MINUTE)).renew({ ttlMs: HOUR_MS })
    await holdfast.mutex('released').run(() => {}, { ttlMs: HOUR_MS })
    await holdfast.mutex('tick').tryRun(() => {}, { minHoldMs: HOUR_MS / 2 })
    const first = await holdfast.mutex('handoff').acquire()
    const next = holdfast.mutex('handoff').acquire({ ttlMs: HOUR_MS, renew: false })
    await until(async () => (await holdfast.inspect('handoff'))?.waiting, { what: 'a waiter' })
    await first.release()
    await next
    await server.restart({ keepData: false })
    for (const name of ['extended', 'handoff', 'tick']) {
      const isBack = async () => Number(await server.call('pttl', `holdfast:${name}`)) > 600_000
      await until(isBack, { what: `"${name}" to be reclaimed`, timeoutMs: 20_000 })
    }
    expect(await server.call('exists', 'holdfast:released')).toBe(0)
  })

  it('restores a long lease whose primary stopped without closing connections', async () => {
    await using pair = await startPair()
    const { primary, replica } = pair
    await endFirstPause(pair.url)
    await using holdfast = await protectedClient(pair.url, { commandTimeoutMs: 3000 })
    await cutReplication(primary, replica)
    await holdfast.mutex('a').acquire({ ttlMs: HOUR_MS })
    primary.pause()
    await replica.call('replicaof', 'no', 'one')
    pair.routeTo(replica)
    await until(() => replica.call('exists', 'holdfast:a'), {
      what: 'a reclaim',
      timeoutMs: 25_000,
      everyMs: 100,
    })
  })
})

describe('a long lease', () => {
  it.each(['+wait', '-wait'])('is granted only once it is replicated (%s)', async (rule) => {
    await using pair = await startPair()
    await pair.primary.call('acl', 'setuser', 'default', rule)
    await endFirstPause(pair.url)
    await using holdfast = await protectedClient(pair.url, { commandTimeoutMs: 4000 })
    await until(() => holdfast.mutex('a').tryAcquire({ ttlMs: HOUR_MS }), { what: 'a grant' })
    expect(await pair.replica.call('exists', 'holdfast:a')).toBe(1)
    pair.replica.pause()
    await expect(holdfast.mutex('b').acquire({ minHoldMs: HOUR_MS })).rejects.toMatchObject({
      code: 'HOLDFAST_TOO_FEW_REPLICAS',
    })
    await granted(holdfast.mutex('b').tryAcquire())
  })

  it.each([HOUR_MS, 60_001])('is not handed over until it is replicated (%i ms)', async (ttlMs) => {
    await using pair = await startPair()
    await endFirstPause(pair.url)
    await using holdfast = await protectedClient(pair.url, { commandTimeoutMs: 4000 })
    await until(() => holdfast.mutex('a').tryAcquire({ ttlMs: HOUR_MS }), { what: 'a grant' })
    const first = await holdfast.mutex('b').acquire()
    const waiter = queueEntry('b', { ttlMs, grantTtlMs: ttlMs })
    await holdfast.engine.acquire({ ...waiter, wait: true })
    const notification = holdfast.engine.wait(waiter, new AbortController().signal)
    pair.replica.pause()
    await first.release()
    expect(await notification).toMatchObject({ state: 'waiting', lookMs: 0 })
  })

  it('is not reported to its owner by a short extension until it is replicated', async () => {
    await using pair = await startPair()
    await endFirstPause(pair.url)
    await using holdfast = await protectedClient(pair.url, { commandTimeoutMs: 4000 })
    const ann = holdfast.mutex('a').ownedBy('ann')
    await until(() => ann.tryAcquire({ ttlMs: 60_000 }), { what: 'a grant' })
    pair.replica.pause()
    for (const ttlMs of [HOUR_MS, 5000]) {
      await expect(ann.extend({ ttlMs })).rejects.toMatchObject({
        code: 'HOLDFAST_TOO_FEW_REPLICAS',
      })
    }
  })

  it('sends WAIT to the new primary after the address has moved', async () => {
    await using old = await startPair()
    await using next = await startPair()
    await endFirstPause(old.url)
    await using holdfast = await protectedClient(old.url, { ttlMs: HOUR_MS })
    const sendsWait = async ({ primary }: Pair) => {
      const before = await timesRun(primary, 'wait')
      await holdfast.mutex('a').run(() => {})
      return (await timesRun(primary, 'wait')) > before
    }
    await until(() => sendsWait(old), { what: 'a WAIT on the old primary' })
    // The old primary keeps running, and only the command connection is replaced.
    old.front.retarget(next.primary.port)
    old.front.cutBeforeServer(({ args: [command = ''] }) => /^eval/i.test(command))
    await holdfast.inspect('a')
    await holdfast.endRecovery()
    await until(() => sendsWait(next), { what: 'a WAIT on the new primary' })
  })

  it('waits for a stalled replica without blocking the connection of other locks', async () => {
    await using pair = await startPair()
    await endFirstPause(pair.url)
    await using holdfast = await protectedClient(pair.url, { commandTimeoutMs: 4000 })
    await until(() => holdfast.mutex('a').tryAcquire({ ttlMs: 60_001 }), { what: 'a grant' })
    pair.replica.pause()
    const names = Array.from({ length: 20 }, (_, index) => `long:${index}`)
    const waits = names.map((name) =>
      expect(holdfast.mutex(name).acquire({ ttlMs: 60_001 })).rejects.toMatchObject({
        code: 'HOLDFAST_TOO_FEW_REPLICAS',
      }),
    )
    await Promise.all([...waits, holdfast.mutex('short').run(() => {})])
    expect(await timesRun(pair.primary, 'wait')).toBeLessThanOrEqual(1 + names.length)
    // Scripts have run since the last WAIT, so only a separate connection can still show it.
    const clients = await pair.primary.cli('client', 'list')
    expect(clients.match(/ cmd=wait /g)).toHaveLength(1)
  })
})
