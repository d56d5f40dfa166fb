// @module-tag postgresql
import { expect, it } from 'vitest'
import {
  acquire,
  enqueue,
  queueEntry,
  renew,
  tryAcquire,
} from '../../../../src/testing/contract/steps.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import {
  catchUp,
  crash,
  everyKind,
  openEngine,
  pausedFor,
  rivalOf,
  skipServerPause,
  sql,
} from './helpers.ts'

const settings = ['max_prepared_transactions=2']

it.each(['crash', 'promotion'])(
  'keeps the locks that a prepared transaction guards through a %s',
  async (event) => {
    await using primary = await startPostgres({ settings })
    await using replica =
      event === 'promotion' ? await startPostgres({ settings, replicaOf: primary }) : undefined
    const [alone, batched] = [everyKind('alone'), everyKind('batched')]
    const guarded = [...alone, ...batched]
    for (const entry of guarded) await acquire(openEngine(primary.url), entry)
    const guards = guarded.map(
      ({ name, identity }) => `holdfast.guard_1('${name}', '${identity}', '0')`,
    )
    await sql(primary.url, `BEGIN; SELECT ${guards.join()}; PREPARE TRANSACTION 'transfer'`)
    if (replica === undefined) await crash(primary)
    else {
      await catchUp(primary, replica)
      await primary.stop('crash')
      await sql(replica.url, 'SELECT pg_promote()')
    }

    const { url } = replica ?? primary
    const engine = openEngine(url)
    await skipServerPause(url)
    await acquire(engine, queueEntry('unrelated'))
    for (const entry of alone) {
      expect(await tryAcquire(engine, rivalOf(entry))).toMatchObject(pausedFor('lock'))
    }
    const statuses = await Promise.all(batched.map((entry) => tryAcquire(engine, rivalOf(entry))))
    expect(statuses).toMatchObject(batched.map(() => pausedFor('lock')))

    const waiters = guarded.map(rivalOf)
    await engine.endRecovery?.()
    for (const waiter of waiters) {
      await engine.release({ ...waiter, identity: '', fence: 1 }, { force: true })
      expect((await enqueue(engine, waiter)).lookMs).toBe(50)
    }
    await sql(url, "COMMIT PREPARED 'transfer'")
    for (const waiter of waiters)
      expect(await renew(engine, waiter)).toMatchObject({ state: 'held' })
  },
)
