// @module-tag redis
import { once } from 'node:events'
import {
  type ConnectOptions,
  connect,
  type Holdfast,
  type Lease,
  type LeaseOptions,
} from 'holdfast'
import { assert, describe, expect, it } from 'vitest'
import { checkRecovery } from '../../../../src/engines/redis/scripts.generated.ts'
import { systemClock } from '../../../../src/system/clock.ts'
import { queueEntry } from '../../../../src/testing/contract/steps.ts'
import { timesRun } from '../../../support/clients/holdfasts.ts'
import { startProxy } from '../../../support/network/proxy.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { endFirstPause, granted, HOUR_MS, KINDS, protectedClient, TIMEOUTS } from './support.ts'

const SHORT_LEASE = { ttlMs: 4000, minHoldMs: HOUR_MS }
const LONG_LEASE = { ttlMs: 60_000, minHoldMs: HOUR_MS, renew: false }

/** A holder behind a proxy, and an operator with a direct connection. */
async function start(options: ConnectOptions = {}) {
  const server = await startServer()
  await endFirstPause(server.url)
  const proxy = await startProxy({ targetPort: server.port })
  const holder = await protectedClient(proxy.url, options)
  holder.on('error', () => {})
  const operator = await connect(server.url, TIMEOUTS)
  // Restored at the same check as the lock under test, which shows when a restore would occur.
  await holder.mutex('marker').run(() => {}, LONG_LEASE)
  const holdersOf = async (name: string) => (await operator.inspect(name))?.holders ?? []
  return {
    server,
    proxy,
    holder,
    operator,
    holdersOf,
    async disconnect() {
      await proxy.refuse()
      proxy.dropConnections()
    },
    /** Resolves once the holder has finished restoring. */
    async loseData() {
      await server.restart({ keepData: false })
      await proxy.accept()
      const isRestored = async () => (await holdersOf('marker'))[0]?.identity === ''
      await until(isRestored, { what: 'the marker to be restored', timeoutMs: 20_000 })
      await holder.inspect('a')
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([holder.close(), operator.close()])
      await proxy.stop()
      await server.stop()
    },
  }
}

type Setup = Awaited<ReturnType<typeof start>>

async function expiry({ signal }: Lease): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort')
}

async function expectHold({ holdersOf }: Setup, { fence }: Pick<Lease, 'fence'>): Promise<void> {
  const isHold = async () => (await holdersOf('a'))[0]?.identity === ''
  await until(isHold, { what: 'the minimum hold', timeoutMs: 10_000 })
  const [hold, ...others] = await holdersOf('a')
  expect([hold?.fence, others]).toEqual([fence, []])
  expect(hold?.ttlMs).toBeGreaterThan(HOUR_MS - 120_000)
  expect(hold?.ttlMs).toBeLessThan(HOUR_MS + 10_000)
}

describe.concurrent.each(KINDS.slice(0, 2))('the lost minimum hold of a %s', (_, tryLock) => {
  const acquire = (holdfast: Holdfast, options: LeaseOptions) =>
    granted(tryLock(holdfast, 'a', options))

  async function releaseWithLostReply(setup: Setup, options: LeaseOptions): Promise<Lease> {
    // Loads the script, so that the lost reply is not a NOSCRIPT error.
    await (await acquire(setup.holder, {})).release()
    const lease = await acquire(setup.holder, options)
    setup.proxy.cutAfterServer(({ args }) => args.includes(lease.identity))
    await lease.release()
    expect(setup.proxy.counters.cuts).toBe(1)
    await setup.loseData()
    return lease
  }

  it('is restored if the release failed in an outage that outlasted the lease', async () => {
    await using setup = await start()
    const lease = await acquire(setup.holder, SHORT_LEASE)
    await setup.disconnect()
    await expect(lease.release()).rejects.toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    const hasExpired = async () => (await setup.holdersOf('a'))[0]?.identity === ''
    await until(hasExpired, { what: 'the lease to expire' })
    await setup.loseData()
    await expectHold(setup, lease)
  })

  it('is restored if the lease expired in the outage', async () => {
    await using setup = await start()
    const lease = await acquire(setup.holder, SHORT_LEASE)
    await setup.disconnect()
    await expiry(lease)
    await setup.loseData()
    await expectHold(setup, lease)
  })

  it.each([true, false])(
    'is restored if the lease had expired (released: %s)',
    async (releases) => {
      await using setup = await start()
      const lease = await acquire(setup.holder, { ...SHORT_LEASE, renew: false })
      await until(async () => (await setup.holdersOf('a'))[0]?.identity === '', { what: 'expiry' })
      if (releases) await lease.release()
      await setup.loseData()
      await expectHold(setup, lease)
    },
  )

  it('is restored if the reply to the release was lost', async () => {
    await using setup = await start()
    await expectHold(setup, await releaseWithLostReply(setup, LONG_LEASE))
  })

  it.each([{ ttlMs: 2 * HOUR_MS }, { lockDelayMs: 2 * HOUR_MS }])(
    'does not grow to %o if the reply to the release was lost',
    async (options) => {
      await using setup = await start()
      await expectHold(setup, await releaseWithLostReply(setup, { ...LONG_LEASE, ...options }))
    },
  )

  it('is restored if the server refused the release of a long lease', async () => {
    await using setup = await start()
    const lease = await acquire(setup.holder, LONG_LEASE)
    await setup.server.call('acl', 'setuser', 'default', '-evalsha', '-eval')
    const hasGivenUp = new Promise((resolve) => setup.holder.on('error', resolve))
    await expect(lease.release()).rejects.toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await hasGivenUp
    await setup.loseData()
    const holder = await until(async () => (await setup.holdersOf('a'))[0], { what: 'the lease' })
    expect(holder.fence).toBe(lease.fence)
    expect(await setup.server.call('pttl', 'holdfast:a')).toBeGreaterThan(HOUR_MS - 120_000)
  })

  it.each([true, false])(
    'is not restored by the process that force-released it (released before: %s)',
    async (releases) => {
      await using setup = await start()
      const lease = await acquire(setup.holder, { ...SHORT_LEASE, renew: false })
      if (releases) await lease.release()
      await until(async () => (await setup.holdersOf('a'))[0]?.identity === '', { what: 'a hold' })
      expect((await setup.holder.forceRelease('a')).broken).toHaveLength(1)
      await setup.loseData()
      expect(await setup.holdersOf('a')).toEqual([])
    },
  )

  it('is restored if a renewal showed that its own forced release had failed', async () => {
    await using setup = await start()
    const lease = await acquire(setup.holder, LONG_LEASE)
    const entry = { ...queueEntry('a', LONG_LEASE), identity: lease.identity }
    await setup.disconnect()
    const forcing = setup.holder.engine.release(entry, { force: true })
    await expect(forcing).rejects.toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await setup.proxy.accept()
    await until(() => setup.holder.inspect('a').catch(() => false), { what: 'the connection' })
    await lease.renew()
    await lease.release()
    await setup.loseData()
    await expectHold(setup, lease)
  })

  it.each(['renew', 'release'] as const)(
    'is not restored after %s() revealed a forced release',
    async (method) => {
      await using setup = await start()
      const lease = await acquire(setup.holder, LONG_LEASE)
      await setup.operator.forceRelease('a')
      await lease[method]().catch(() => {})
      await setup.loseData()
      expect(await setup.holdersOf('a')).toEqual([])
    },
  )
})

describe.concurrent('the lost minimum hold of an expired lease', () => {
  async function acquireAndExpire(setup: Setup, options = {}) {
    const entry = queueEntry('a', { ...SHORT_LEASE, ...options })
    const status = await setup.holder.engine.acquire({ ...entry, wait: false })
    await until(async () => (await setup.holdersOf('a'))[0]?.identity === '', { what: 'expiry' })
    return { entry, fence: status.state === 'held' ? status.fence : 0 }
  }

  it('is not restored if the lease was discarded unused', async () => {
    await using setup = await start()
    const { entry } = await acquireAndExpire(setup)
    await setup.holder.engine.release(entry, { force: true })
    await setup.loseData()
    expect(await setup.holdersOf('a')).toEqual([])
  })

  it('is restored after each data loss, and does not revive the lease', async () => {
    await using setup = await start()
    const { entry, fence } = await acquireAndExpire(setup)
    for (let loss = 0; loss < 2; loss++) {
      await setup.loseData()
      await expectHold(setup, { fence })
      expect(await setup.holder.engine.renew([entry])).toMatchObject([{ state: 'absent' }])
    }
  })

  it.each([true, false])('is restored with its lock delay (released: %s)', async (releases) => {
    await using setup = await start()
    const lease = await acquireAndExpire(setup, { minHoldMs: 120_000, lockDelayMs: HOUR_MS })
    if (releases) await setup.holder.engine.release(lease.entry)
    await setup.loseData()
    await expectHold(setup, lease)
  })

  it('is not restored after a failed rollback, as a quorum sends it', async () => {
    await using setup = await start()
    const { entry } = await acquireAndExpire(setup)
    await setup.disconnect()
    const rollback = setup.holder.engine.release({ ...entry, minHoldMs: 0 })
    await expect(rollback).rejects.toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await setup.loseData()
    expect(await setup.holdersOf('a')).toEqual([])
  })
})

describe.concurrent.each([
  { kind: 'mutex', capacity: 1 },
  { kind: 'semaphore', capacity: 3 },
] as const)("a $kind lease that expires on the server before its holder's deadline", (shape) => {
  it.each([
    ['release', 'minimum hold', {}],
    ['renew', 'minimum hold', {}],
    ['release', 'lock delay', { minHoldMs: 120_000, lockDelayMs: HOUR_MS }],
  ])('is not found by %s(), and has its %s restored', async (method, _, options) => {
    let stopsAt = Number.POSITIVE_INFINITY
    const clock = { ...systemClock, now: () => Math.min(systemClock.now(), stopsAt) }
    await using setup = await start({ clock })
    const { engine } = setup.holder
    const entry = queueEntry('a', { ...SHORT_LEASE, ...options, shape })
    const held = await engine.acquire({ ...entry, wait: false })
    assert(held.state === 'held')
    // Within the safety margin for rounding and clock drift.
    stopsAt = held.deadline - 20
    await until(async () => (await setup.holdersOf('a'))[0]?.identity === '', { what: 'expiry' })
    if (method === 'release') expect(await engine.release(entry)).toBe(false)
    else expect(await engine.renew([entry])).toEqual([{ state: 'absent' }])
    stopsAt = Number.POSITIVE_INFINITY
    await setup.loseData()
    await expectHold(setup, held)
  })

  it('is not revived after a forced release within the safety margin', async () => {
    let skippedMs = 0
    const clock = { ...systemClock, now: () => systemClock.now() + skippedMs }
    await using setup = await start({ clock })
    const { engine } = setup.holder
    const entry = queueEntry('a', { ttlMs: 100 * HOUR_MS, shape })
    expect(await engine.acquire({ ...entry, wait: false })).toMatchObject({ state: 'held' })
    skippedMs = 99.5 * HOUR_MS
    await setup.operator.forceRelease('a')
    expect(await engine.renew([entry])).toEqual([{ state: 'absent' }])
    // The first marker's hold has ended on the holder's clock.
    await setup.operator.forceRelease('marker')
    await setup.holder.mutex('marker').run(() => {}, LONG_LEASE)
    await setup.loseData()
    expect(await setup.holdersOf('a')).toEqual([])
  })
})

it('does not restore a grant that its caller never received', async () => {
  await using setup = await start()
  // Loses the recovery check that confirms the grant.
  let isGranted = false
  await setup.proxy.refuse()
  setup.proxy.cutBeforeServer(({ args }) => {
    isGranted ||= args.includes('holdfast:a')
    return isGranted && args[1] === checkRecovery.sha1
  })
  const claim = { ...queueEntry('a', LONG_LEASE), wait: false }
  await expect(setup.holder.engine.acquire(claim)).rejects.toMatchObject({ outcome: 'unknown' })
  expect(await setup.holdersOf('a')).toHaveLength(1)
  await setup.loseData()
  expect(await setup.holdersOf('a')).toEqual([])
})

it("keeps protecting a permit's hold that survived a restart beside a newer token", async () => {
  await using setup = await start()
  const { server, holder, operator } = setup
  const lease = await holder.semaphore('a', { capacity: 3 }).acquire(LONG_LEASE)
  await lease.release()
  await operator.semaphore('a', { capacity: 3 }).run(() => {})
  await setup.disconnect()
  await server.restart({ keepData: true })
  await endFirstPause(server.url)
  await setup.proxy.accept()
  const scripts = await timesRun(server, 'evalsha')
  await holder.inspect('a')
  await until(async () => (await timesRun(server, 'evalsha')) > scripts + 3, { what: 'reclaims' })
  await holder.inspect('a')
  await setup.loseData()
  await expectHold(setup, lease)
})
