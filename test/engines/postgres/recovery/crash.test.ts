// @module-tag postgresql
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { encodeBarrier } from '../../../../src/engines/postgres/protocol.ts'
import {
  acquire,
  enqueue,
  queueEntry,
  renew,
  SEMAPHORE_3,
  tryAcquire,
} from '../../../../src/testing/contract/steps.ts'
import type { RunningPostgres } from '../../../support/servers/postgres.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import {
  ageUsage,
  crash,
  everyKind,
  HOUR_MS,
  openEngine,
  pausedFor,
  pauseEndUs,
  rivalOf,
  skipServerPause,
  sql,
} from './helpers.ts'

describe('recovery after a crash', () => {
  let server: RunningPostgres
  beforeAll(async () => {
    // Whatever recovery needs must be flushed despite these settings.
    server = await startPostgres({ settings: ['synchronous_commit=off', 'wal_writer_delay=10s'] })
  })
  afterAll(() => server[Symbol.asyncDispose]())
  beforeEach(async () => {
    await sql(server.url, 'DROP SCHEMA IF EXISTS holdfast CASCADE')
  })

  it('pauses every name without a fake holder, until endRecovery', async () => {
    const engine = openEngine(server.url)
    const lost = everyKind('lost')
    let lastFence = 0
    for (const entry of lost) lastFence = (await acquire(engine, entry)).fence
    expect(await engine.recovery?.()).toBeNull()
    await crash(server)

    const recovery = { scope: 'server', remainingMs: expect.any(Number) }
    expect(await engine.inspect('unused')).toMatchObject({ holders: [], recovery })
    // A late request creates the lock's row, which must not bypass the pause.
    await sql(server.url, `SELECT holdfast.acquire_1('${encodeBarrier(queueEntry('lost:mutex'))}')`)
    const waiters = lost.map(rivalOf)
    for (const waiter of waiters) {
      expect(await tryAcquire(engine, rivalOf(waiter))).toEqual({ state: 'absent', recovery })
      const status = await enqueue(engine, waiter)
      expect(status.lookMs).toBe(status.recovery?.remainingMs)
      expect(await renew(engine, waiter)).toMatchObject({ state: 'waiting', recovery })
      expect(await engine.inspect(waiter.name)).toMatchObject({ holders: [], waiting: 1, recovery })
    }
    expect(await engine.renew(lost)).toEqual(lost.map(() => ({ state: 'absent' })))

    expect(await engine.endRecovery?.()).toBe(true)
    expect(await engine.endRecovery?.()).toBe(false)
    for (const waiter of waiters) {
      const status = await renew(engine, waiter)
      expect(status.state === 'held' && status.fence > lastFence).toBe(true)
    }
  })

  it('pauses for one TTL from the restart, despite later denials or crashes', async () => {
    const engine = openEngine(server.url)
    await acquire(engine, queueEntry('job', { ttlMs: 40_000, lockDelayMs: 5000 }))
    await acquire(engine, queueEntry('long', { ttlMs: HOUR_MS }))
    await tryAcquire(engine, queueEntry('job'))
    const waiter = queueEntry('job')
    await enqueue(engine, waiter)
    await renew(engine, waiter)
    await crash(server)
    const started = 'SELECT (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint'
    const endUs = Number(await sql(server.url, started)) + 45e6
    expect(await pauseEndUs(server.url)).toBe(endUs)
    expect(await tryAcquire(engine, queueEntry('other'))).toMatchObject(pausedFor('server'))
    await crash(server)
    expect(await pauseEndUs(server.url)).toBe(endUs)
  })

  it('pauses only the names of unreleased long leases, however they became long', async () => {
    const engine = openEngine(server.url)
    const released = everyKind('released', { ttlMs: HOUR_MS })
    const granted = [
      ...everyKind('ttl', { ttlMs: HOUR_MS }),
      ...everyKind('delay', { lockDelayMs: HOUR_MS }),
    ]
    const extended = everyKind('extended')
    const handedOff = everyKind('handoff')
    for (const entry of [...released, ...granted, ...extended, ...handedOff])
      await acquire(engine, entry)
    for (const entry of released) await engine.release(entry)
    await engine.renew(extended.map((entry) => ({ ...entry, ttlMs: HOUR_MS })))
    for (const entry of handedOff) {
      await enqueue(engine, { ...rivalOf(entry), ttlMs: HOUR_MS, grantTtlMs: HOUR_MS })
      await engine.release(entry)
    }
    await crash(server)
    expect((await engine.recovery?.())?.remainingMs).toBeLessThanOrEqual(60_000)
    await skipServerPause(server.url)

    for (const entry of released) await acquire(engine, { ...rivalOf(entry), ttlMs: HOUR_MS })
    for (const entry of [...granted, ...extended, ...handedOff]) {
      expect(await tryAcquire(engine, rivalOf(entry))).toMatchObject(pausedFor('lock'))
    }
    expect(await engine.recovery?.()).toMatchObject({ scope: 'lock' })
    for (const entry of granted) await engine.release(entry)
    for (const entry of extended) {
      expect(await engine.release({ ...entry, identity: '' }, { force: true })).toBe(true)
    }
    for (const entry of [...granted, ...extended]) await acquire(engine, rivalOf(entry))
    expect(await engine.endRecovery?.()).toBe(true)
    for (const entry of handedOff) await acquire(engine, rivalOf(entry))

    // endRecovery must leave the records of live leases alone.
    await crash(server)
    for (const entry of released) {
      expect(await tryAcquire(engine, rivalOf(entry))).toMatchObject(pausedFor('lock'))
      await engine.release({ ...entry, identity: '' }, { force: true })
      expect(await tryAcquire(engine, rivalOf(entry))).toMatchObject(pausedFor('server'))
    }
  })

  it('restores minimum holds as cooldowns, which outlast endRecovery', async () => {
    const engine = openEngine(server.url)
    const finished = everyKind('finished', { ttlMs: HOUR_MS, minHoldMs: HOUR_MS })
    const running = everyKind('running', { minHoldMs: 59_000 })
    const partial = queueEntry('partial', { shape: SEMAPHORE_3, minHoldMs: HOUR_MS })
    for (const entry of [...finished, partial, ...running]) await acquire(engine, entry)
    for (const entry of finished) await engine.release(entry)
    await crash(server)

    const cooldown = { state: 'absent', occupant: { identity: '', ours: true, about: '' } }
    for (const entry of [...running, ...finished]) {
      expect(await engine.inspect(entry.name)).not.toHaveProperty('recovery')
      expect(await tryAcquire(engine, rivalOf(entry))).toEqual(cooldown)
    }
    expect(await tryAcquire(engine, rivalOf(partial))).toMatchObject(pausedFor('server'))
    await engine.endRecovery?.()
    await acquire(engine, { ...rivalOf(partial), permits: 2 })
    expect(await tryAcquire(engine, rivalOf(partial))).toMatchObject({ state: 'absent' })
    for (const entry of finished) {
      expect(await tryAcquire(engine, rivalOf(entry))).toEqual(cooldown)
      await engine.release({ ...entry, identity: '' }, { force: true })
      await acquire(engine, rivalOf(entry))
    }
  })

  it('does not make a retry wait for the grant whose reply it missed', async () => {
    const engine = openEngine(server.url)
    const entries = everyKind('job', { ttlMs: HOUR_MS, minHoldMs: HOUR_MS })
    for (const entry of entries) await acquire(engine, entry)
    await crash(server)
    await skipServerPause(server.url)
    for (const entry of entries) await acquire(engine, entry)
  })

  it('issues larger fencing tokens after each crash, when an old client forces the lock open', async () => {
    const engine = openEngine(server.url)
    let lastFence = 0
    for (let round = 0; round < 3; round++) {
      if (round > 0) await crash(server)
      await engine.release(queueEntry('job', { identity: '', fence: 1 }), { force: true })
      const { fence } = await acquire(engine, queueEntry('job'))
      expect(fence).toBeGreaterThan(lastFence)
      lastFence = fence
    }
  })

  it('loses nothing in a clean restart or VACUUM FULL', async () => {
    const engine = openEngine(server.url)
    const entry = queueEntry('job', { ttlMs: HOUR_MS })
    await acquire(engine, entry)
    await sql(server.url, 'VACUUM (FULL, FREEZE) holdfast.meta, holdfast.state, holdfast.lock')
    await server.stop('shutdown')
    await server.start()
    await sql(server.url, `SELECT holdfast.guard_1('job', '${entry.identity}', '0')`)
    expect(await renew(engine, entry)).toMatchObject({ state: 'held' })
    expect(await engine.recovery?.()).toBeNull()
  })

  it('pauses even if the last recorded use is old, as in a restored snapshot', async () => {
    const engine = openEngine(server.url)
    await acquire(engine, queueEntry('job'))
    await ageUsage(server.url)
    await crash(server)
    expect(await tryAcquire(engine, queueEntry('other'))).toMatchObject(pausedFor('server'))
  })

  it('does not pause when an idle Neon branch resumes', async () => {
    const url = `${server.url}?options=-c%20neon.timeline_id%3Dabc`
    const engine = openEngine(url)
    await acquire(engine, queueEntry('job'))
    await ageUsage(url)
    await crash(server)
    await acquire(engine, queueEntry('job'))
  })
})
