// @module-tag postgresql
import { connect } from 'holdfast'
import { postgresSchema } from 'holdfast/postgres'
import { describe, expect, it } from 'vitest'
import { acquire, queueEntry, renew, tryAcquire } from '../../../../src/testing/contract/steps.ts'
import { databases, releasedSchema } from '../databases.ts'
import { openOlder } from '../older-process.ts'
import { everyKind, HOUR_MS, openEngine, pausedFor, rivalOf, sql } from './helpers.ts'

const EXPECTED = { ttlMs: 10_000, requestTimeoutMs: 10_000, quick: false }
const LOSE_LOCKS = 'TRUNCATE holdfast.epoch, holdfast.lock, holdfast.holder, holdfast.waiter'
const OUTDATED = expect.objectContaining({ code: 'schema-outdated' })

describe('recovery and older schemas', () => {
  const cluster = databases()

  /** Installs a released schema, and opens an engine that may use it but not upgrade it. */
  async function install(version: number) {
    const [url, app] = [await cluster.database('old'), await cluster.user('app')]
    await sql(
      url(),
      `ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC; ${releasedSchema(version)}
      GRANT USAGE ON SCHEMA holdfast TO ${app};
      GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA holdfast TO ${app};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app}`,
    )
    return { url: url(), app: url(app), engine: openEngine(url(app)) }
  }

  it.each([1, 2])(
    'records the live long leases of version %i by name',
    { tags: ['releases'] },
    async (version) => {
      const { url, app, engine } = await install(version)
      const older = (await openOlder(app)).engine
      const entries = everyKind('long', { ttlMs: HOUR_MS })
      const short = queueEntry('short')
      for (const entry of [...entries, short]) await acquire(older, entry)
      expect(await older.recovery?.()).toBeNull()
      await sql(url, postgresSchema())
      await sql(url, `SELECT holdfast.guard_1('short', '${short.identity}', '0')`)
      expect(await renew(engine, short)).toMatchObject({ state: 'held' })
      expect(await engine.diagnose?.(EXPECTED)).not.toContainEqual(OUTDATED)

      await sql(url, `${LOSE_LOCKS}, holdfast.state`)
      expect((await engine.recovery?.())?.remainingMs).toBeLessThanOrEqual(60_000)
      for (const entry of entries) {
        expect(await tryAcquire(engine, rivalOf(entry))).toMatchObject(pausedFor('lock'))
      }
    },
  )

  it.each([false, true])(
    'protects a long lease lost before the upgrade (noticed: %s)',
    { tags: ['releases'] },
    async (isNoticed) => {
      const { url, app, engine } = await install(2)
      const older = (await openOlder(app)).engine
      await acquire(older, queueEntry('long', { ttlMs: HOUR_MS }))
      await sql(url, LOSE_LOCKS)
      const entries = everyKind('other')
      if (isNoticed) {
        for (const entry of entries) await tryAcquire(older, entry)
        expect(await older.recovery?.()).toMatchObject({ scope: 'server' })
        await expect(engine.endRecovery?.()).rejects.toThrow('#upgrading-the-schema')
      }
      await sql(url, postgresSchema())
      expect((await engine.recovery?.())?.remainingMs).toBeGreaterThan(HOUR_MS / 2)
      for (const entry of entries)
        expect(await tryAcquire(engine, entry)).toMatchObject(pausedFor('server'))
      await engine.endRecovery?.()
      for (const entry of entries) await acquire(engine, entry)
    },
  )

  it.each([5, 6])(
    'does not end a pause on version %i while an owned lock is held',
    async (version) => {
      const { url, app } = await install(version)
      await using holdfast = await connect(app, { ttlMs: HOUR_MS })
      const document = holdfast.mutex('document')
      await document.ownedBy('ann').acquire()
      expect(await holdfast.endRecovery()).toBe(false)
      await holdfast.mutex('short').acquire({ ttlMs: 60_000 })
      await sql(url, `${LOSE_LOCKS}, holdfast.state`)

      await expect(holdfast.endRecovery()).rejects.toThrow(/owned lock.*#upgrading-the-schema/)
      expect(await holdfast.recovery()).toMatchObject({ scope: 'server' })
      expect(await document.ownedBy('bob').tryAcquire()).toBeNull()

      await sql(url, postgresSchema())
      expect(await holdfast.endRecovery()).toBe(true)
      expect(await document.ownedBy('bob').tryAcquire()).toBeNull()
      expect(await document.ownedBy('ann').extend()).not.toBeNull()
    },
  )

  it.each([5, 6])('ends a pause on version %i if no owned lock is held', async (version) => {
    const { url, app } = await install(version)
    await using holdfast = await connect(app, { ttlMs: HOUR_MS })
    const released = holdfast.mutex('document').ownedBy('ann')
    await released.acquire()
    await released.release()
    await holdfast.mutex('long').acquire()
    await sql(url, `${LOSE_LOCKS}, holdfast.state`)
    expect(await holdfast.endRecovery()).toBe(true)
    expect(await holdfast.mutex('long').tryAcquire()).not.toBeNull()
  })

  it('does not upgrade a published schema by itself, which would stop the subscriber', async () => {
    const { url } = await install(5)
    await sql(url, 'CREATE PUBLICATION everything FOR ALL TABLES')
    expect(await openEngine(url).diagnose?.(EXPECTED)).toContainEqual(OUTDATED)
  })
})
