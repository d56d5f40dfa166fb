// @module-tag full
// @module-tag postgresql
import { join } from 'node:path'
import { postgresSchema } from 'holdfast/postgres'
import { describe, expect, it } from 'vitest'
import { releasedSchema } from '../../engines/postgres/databases.ts'
import { sql, untilTrue } from '../../engines/postgres/recovery/helpers.ts'
import { excerpt, sectionAt } from '../../support/docs/prose.ts'
import type { RunningPostgres } from '../../support/servers/postgres.ts'
import { restart, startForTest } from '../../support/servers/postgres-group.ts'
import {
  expectToSurvive,
  NEW_ORDER,
  ORDERS,
  open,
  problemsAt,
  psql,
  shell,
  startShop,
} from './postgres.ts'
import { fill, follow, linkIn, stepsOf } from './procedure.ts'

/** A primary with a standby, and a logical subscriber of its tables. */
async function startPublished(schema: string, tables = 'ALL TABLES') {
  const group = await startShop(2, ['wal_level=logical'])
  const subscriber = await startForTest()
  await sql(group.url, `${schema}; CREATE PUBLICATION shop FOR ${tables}`)
  await sql(subscriber.url, `${ORDERS}; ${schema}; DELETE FROM holdfast.meta`)
  await sql(
    subscriber.url,
    `CREATE SUBSCRIPTION shop CONNECTION '${group.primary.url}' PUBLICATION shop`,
  )
  const untilReplicated = async () => {
    await untilTrue(subscriber.url, "bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel")
    const count = await sql(group.url, `${NEW_ORDER}; SELECT count(*) FROM public.orders`)
    await untilTrue(subscriber.url, `count(*) = ${Number(count)} FROM public.orders`)
  }
  await untilReplicated()
  return { group, primary: group.primary, subscriber, untilReplicated }
}

async function pay(url: string, receipt: string): Promise<string> {
  await using holdfast = await open(url)
  return await holdfast.once('payment', () => receipt)
}

describe('upgrading the schema', () => {
  it('keeps logical replication running, even if followed twice', async () => {
    const { group, primary, subscriber, untilReplicated } = await startPublished(releasedSchema(2))
    const link = linkIn(await pay(group.url, 'early').catch(String))
    for (const receipt of ['first', 'second']) {
      await follow(link, [
        (upgrade) => shell(subscriber, 'SUBSCRIBER_URL', upgrade),
        (upgrade) => shell(primary, 'DATABASE_URL', upgrade),
        (refresh) => psql(subscriber, refresh),
      ])
      expect(await pay(group.url, receipt)).toBe('first')
      await untilReplicated()
    }
    expect(await problemsAt(group.url)).toMatchObject([{ code: 'asynchronous-replicas' }])
    await subscriber.stop('shutdown')
    await expectToSurvive(group)
    expect(await pay(group.url, 'third')).toBe('first')
  })

  it('stops replication if only the primary is upgraded', async () => {
    const { group, subscriber } = await startPublished(releasedSchema(2))
    await sql(group.url, postgresSchema())
    await pay(group.url, 'first')
    await expect
      .poll(() => subscriber.log(), { timeout: 60_000 })
      .toMatch(/target relation .* does not exist/)
  })
})

describe('repairing the schema', () => {
  async function edit(url: string, owner: string): Promise<boolean> {
    await using holdfast = await open(url)
    return (
      (await holdfast.mutex('document').ownedBy(owner).tryAcquire({ ttlMs: 3_600_000 })) !== null
    )
  }

  async function nextFence(url: string, name = 'export') {
    await using holdfast = await open(url)
    return await holdfast.mutex(name).run(({ fence }) => fence)
  }

  async function backUp(server: RunningPostgres): Promise<string> {
    const file = join(server.data, '..', 'backup.dump')
    await shell(server, 'URL', `pg_dump --format custom --file ${file} "$URL"`)
    return file
  }

  const LISTED = 'TABLE public.orders, holdfast.meta, holdfast.record, holdfast.long_lease'
  const cases = {
    'the table of results': ['TABLE holdfast.record'],
    'the table of owned locks': ['TABLE holdfast.long_lease'],
    'a table of locks': ['TABLE holdfast.waiter'],
    'a replicated table': ['TABLE holdfast.meta'],
    'a function': ['FUNCTION holdfast.acquire_1'],
    'a table, if the publication lists its tables': ['TABLE holdfast.waiter', LISTED],
  }
  const losses = Object.keys(cases) as (keyof typeof cases)[]
  it.each(losses)('keeps results, owned locks and views without %s', async (loss) => {
    const [part, tables] = cases[loss]
    const { group, primary, subscriber, untilReplicated } = await startPublished(
      postgresSchema(),
      tables,
    )
    await sql(
      group.url,
      `CREATE USER app; GRANT USAGE ON SCHEMA holdfast TO app;
        CREATE VIEW public.names AS SELECT name FROM holdfast.lock;
        CREATE VIEW public.kept AS TABLE holdfast.${loss === 'the table of owned locks' ? 'record' : 'long_lease'}`,
    )
    const url = group.url.replace('holdfast@', 'app@')
    await pay(group.url, 'first')
    await edit(group.url, 'ann')
    const fence = await nextFence(group.url)
    await untilReplicated()
    const backup = await backUp(primary)
    await sql(group.url, `DROP ${part} CASCADE`)
    const link = linkIn(
      await nextFence(group.url, 'new name')
        .then(() => pay(group.url, 'lost'))
        .then(() => edit(group.url, 'ann'))
        .then(String, String),
    )

    for (const receipt of ['second', 'third']) {
      let view = ''
      let missing: string[] = []
      await follow(link, [
        () =>
          untilTrue(
            group.url,
            "count(*) = 0 FROM pg_stat_activity WHERE application_name = 'holdfast'",
          ),
        async (list) => {
          view = await psql(primary, list)
        },
        async (empty) => {
          const [kept = '', all = ''] = await Promise.all(
            [primary, subscriber].map((server) => psql(server, '\\dt holdfast.*')),
          )
          const lines = all.split('\n').filter((one) => !kept.includes(one))
          missing = lines.map((line) => excerpt(line, /\|(\w+)/))
          for (const table of missing) await psql(subscriber, fill(empty, 'record', table))
        },
        async (drop, install) => {
          // An operator who was interrupted repeats this step alone.
          for (let time = 0; time < 2; time++) {
            await psql(primary, drop)
            await shell(primary, 'DATABASE_URL', install)
          }
        },
        async (load) => {
          for (const table of missing.filter((one) => ['record', 'long_lease'].includes(one))) {
            const command = fill(fill(load, 'record', table), 'backup.dump', backup)
            await shell(primary, 'DATABASE_URL', command)
          }
        },
        (grant) => psql(primary, `CREATE VIEW public.${fill(view, '|', ' AS ')} ${grant}`),
        async (refresh, add) => {
          if (tables !== LISTED) return
          await untilReplicated()
          await psql(subscriber, refresh)
          await psql(primary, add)
          await psql(subscriber, refresh)
        },
        async () => expect(await nextFence(url)).toBeGreaterThan(fence),
      ])
      expect(await pay(url, receipt)).toBe('first')
      expect([await edit(url, 'bob'), await edit(url, 'ann')]).toEqual([false, true])
      await sql(group.url, 'TABLE public.names; TABLE public.kept')
      await untilReplicated()
      expect(await sql(subscriber.url, 'SELECT count(*) FROM holdfast.meta')).toBe('1')
    }
    await subscriber.stop('shutdown')
    await expectToSurvive(group)
    expect(await pay(url, 'fourth')).toBe('first')
  })

  it('keeps the newer results of a table that pg_restore created without its key', async () => {
    const { url, primary } = await startShop(1)
    await nextFence(url)
    const old = await backUp(primary)
    await sql(url, 'DROP TABLE holdfast.record')
    await shell(primary, 'URL', `pg_restore -t record -d "$URL" ${old}`)
    await pay(url, 'first')
    await restart(primary)
    const link = linkIn(await nextFence(url).then(String, String))

    expect(sectionAt(link)).toContain('take a new backup after step 1, and then drop that table')
    const backup = await backUp(primary)
    await sql(url, 'DROP TABLE holdfast.record')
    const [, , , [drop = '', install = ''] = [], [load = ''] = []] = stepsOf(link)
    await psql(primary, drop)
    await shell(primary, 'DATABASE_URL', `${install}\n${fill(load, 'backup.dump', backup)}`)
    await restart(primary)
    expect(await pay(url, 'second')).toBe('first')
  })

  it('repeats work and allows two holders if the schema is dropped instead', async () => {
    const { url } = await startShop(1)
    await pay(url, 'first')
    await edit(url, 'ann')
    await using holdfast = await open(url)
    const lease = await holdfast.mutex('export', { ttlMs: 3_600_000 }).acquire()
    await sql(url, 'DROP SCHEMA holdfast CASCADE')
    expect(await nextFence(url), 'the held lock is granted again').not.toBe(lease.fence)
    expect(lease.signal.aborted).toBe(false)
    expect(await pay(url, 'second')).toBe('second')
    expect(await edit(url, 'bob')).toBe(true)
  })
})
