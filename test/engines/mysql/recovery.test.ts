// @module-tag mysql
// @module-tag mariadb
import { connect, type Engine } from 'holdfast'
import { expect, it, onTestFinished, vi } from 'vitest'
import { acquire, queueEntry, renew, tryAcquire } from '../../../src/testing/contract/steps.ts'
import { startProxy } from '../../support/network/proxy.ts'
import { startMysql } from '../../support/servers/mysql.ts'
import { until } from '../../support/until.ts'
import { read, store } from '../records/support.ts'
import { describeFlavors, openEngine } from './support.ts'

/** The entry's TTL of 60 s is also the length of its pause. */
async function isPaused(engine: Engine, name = 'paused'): Promise<boolean> {
  const entry = queueEntry(name)
  const status = await until(() => tryAcquire(engine, entry), { what: 'a reply' })
  await engine.release(entry)
  return status.state === 'absent'
}

describeFlavors(({ flavor, server, database }) => {
  it('pauses grants after a crash, and keeps leases and results', async () => {
    const engine = openEngine((await database()).url)
    const held = queueEntry('held', { ttlMs: 600_000 })
    await acquire(engine, held)
    await store(engine, 'result')
    expect(await engine.recovery?.()).toBeNull()
    await server().restart()
    // A read notices the restart before any append has recorded it.
    await until(() => engine.recovery?.(), { what: 'the pause' })
    expect(await isPaused(engine)).toBe(true)
    expect(await renew(engine, held)).toMatchObject({ state: 'held' })
    expect(await read(engine, 'result')).toBe('"secret"')
    await engine.endRecovery?.()
    expect(await isPaused(engine)).toBe(false)
  }, 120_000)

  it('ends the pause by itself', async () => {
    const { url, sql } = await database()
    const engine = openEngine(url)
    await engine.whenConnected?.()
    await sql("UPDATE holdfast_meta SET server = 'another'")
    expect(await isPaused(engine)).toBe(true)
    await sql('UPDATE holdfast_meta SET recovering_us = recovering_us - 60000000')
    expect(await isPaused(engine)).toBe(false)
  })

  it('starts the pause with an inspection, unless it is read-only', async () => {
    const { url, sql } = await database()
    const [engine, reader] = [openEngine(url), openEngine(url, { readOnly: true })]
    await engine.whenConnected?.()
    await sql("UPDATE holdfast_meta SET server = 'another'")
    expect((await reader.inspect('lock'))?.recovery).toMatchObject({ scope: 'server' })
    // A reader would otherwise report the pause until the application is used again.
    await sql('UPDATE holdfast_meta SET seen = seen - 3600')
    await until(async () => !(await reader.inspect('lock')), { what: 'its end', timeoutMs: 30_000 })
    expect((await engine.inspect('lock'))?.recovery).toMatchObject({ scope: 'server' })
    await sql('UPDATE holdfast_meta SET recovering_us = recovering_us - 60000000')
    expect(await engine.inspect('lock')).toBeNull()
  }, 60_000)

  it("distinguishes an overflow of UUID_SHORT()'s counter from a later start", async () => {
    const { url, sql } = await database()
    const engine = openEngine(url)
    await engine.whenConnected?.()
    await sql('UPDATE holdfast_meta SET seen = started + 1, started = started - 1')
    expect(await isPaused(engine)).toBe(false)
    await sql('UPDATE holdfast_meta SET started = started - 100, seen = started + 50')
    expect(await isPaused(engine)).toBe(true)
  })

  it.each([
    'DROP TABLE holdfast_lock',
    'DROP TABLE holdfast_meta, holdfast_lock, holdfast_snapshot, holdfast_guard',
    'TRUNCATE holdfast_meta; TRUNCATE holdfast_lock',
  ])('pauses grants after %s', async (statement) => {
    const { url, sql } = await database()
    const engine = openEngine(url)
    await acquire(engine, queueEntry('lost'))
    await sql(statement)
    expect(await isPaused(engine, 'lost')).toBe(true)
    await engine.endRecovery?.()
    await sql(statement)
    expect(await isPaused(openEngine(url), 'lost')).toBe(true)
    await sql(statement)
    await engine.endRecovery?.()
    expect(await isPaused(engine, 'lost')).toBe(false)
  })

  it('warns that results and histories can be gone after a tool dropped the tables', async () => {
    const { url, sql } = await database()
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    await using holdfast = await connect(url)
    expect(await holdfast.once('webhook', () => 'first')).toBe('first')
    await sql('DROP TABLE holdfast_meta, holdfast_lock, holdfast_snapshot, holdfast_guard')

    const redelivery = holdfast.once('webhook', () => 'second')
    await until(() => warn.mock.calls.length > 0, { what: 'the warning' })
    await holdfast.endRecovery()
    expect(await redelivery).toBe('second')
    expect(warn.mock.calls).toEqual([
      [
        expect.stringMatching(/results of once and job histories.*can run again/),
        expect.objectContaining({ code: 'recovering' }),
      ],
    ])
  })

  it('follows a failover that loses a grant, and pauses on the new primary', async () => {
    await using primary = await startMysql({ flavor })
    await using replica = await primary.startReplica()
    const proxy = await startProxy({ targetPort: primary.port, opaque: true })
    await using _proxy = { [Symbol.asyncDispose]: () => proxy.stop() }
    // The server itself lets root write to a read-only server.
    const engine = openEngine(`mysql://root@127.0.0.1:${proxy.port}/app`)
    const [kept, lost] = [queueEntry('kept', { ttlMs: 600_000 }), queueEntry('lost')]
    await acquire(engine, kept)
    await replica.catchUp(primary)
    const reader = openEngine(replica.url, { readOnly: true })
    expect((await reader.inspect('kept'))?.holders).toHaveLength(1)
    expect(await reader.recovery?.()).toBeNull()
    await replica.promote()
    const { fence } = await acquire(engine, lost)

    await primary.query('SET GLOBAL read_only = ON')
    const demoted = { transient: true, message: expect.stringContaining('read-only') }
    await expect(read(engine, 'kept')).rejects.toMatchObject(demoted)
    await expect(acquire(engine, queueEntry('other'))).rejects.toMatchObject(demoted)
    proxy.retarget(replica.port)
    expect(await isPaused(engine, 'lost')).toBe(true)
    expect(await renew(engine, kept)).toMatchObject({ state: 'held' })
    expect(await renew(engine, lost)).toMatchObject({ state: 'absent' })
    await engine.endRecovery?.()
    expect((await acquire(engine, queueEntry('lost'))).fence).toBeGreaterThan(fence)
  }, 180_000)

  it('is not blocked by a client that stops reading a large reply', async () => {
    const { url } = await database()
    const proxy = await startProxy({ targetPort: server().port, opaque: true })
    await using _proxy = { [Symbol.asyncDispose]: () => proxy.stop() }
    const healthy = openEngine(url)
    const frozen = openEngine(url.replace(`${server().port}`, `${proxy.port}`))
    const holder = queueEntry('a')
    await acquire(healthy, holder)
    const value = 'x'.repeat(2_000_000)
    await healthy.records?.write(holder, { kind: 'result', value, keepMs: 60_000, sequence: 1 })
    await frozen.whenConnected?.()
    proxy.blackHole('replies')
    frozen.acquire({ ...queueEntry('a'), wait: true }).catch(() => {})
    await until(async () => (await healthy.inspect('a'))?.waiting === 1, { what: 'the waiter' })
    expect(await renew(healthy, holder)).toMatchObject({ state: 'held' })
  })

  it('replaces connections and attempts that hang', async () => {
    const { url } = await database()
    const proxy = await startProxy({ targetPort: server().port, opaque: true })
    await using _proxy = { [Symbol.asyncDispose]: () => proxy.stop() }
    const options = { commandTimeoutMs: 200, connectTimeoutMs: 600_000 }
    const engine = openEngine(url.replace(`${server().port}`, `${proxy.port}`), options)
    await engine.whenConnected?.()
    proxy.blackHole('both')
    for (let call = 0; call < 8; call++) {
      await expect(engine.inspect('a')).rejects.toMatchObject({ transient: true })
    }
    proxy.heal({ stuck: 'drop' })
    await until(async () => (await engine.inspect('a')) === null, { what: 'a new connection' })
    proxy.blackHole('both')
    await engine.close()
  })
})
