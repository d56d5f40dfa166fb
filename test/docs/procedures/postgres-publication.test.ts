// @module-tag full
// @module-tag postgresql
import { expect, it } from 'vitest'
import { sql, untilTrue } from '../../engines/postgres/recovery/helpers.ts'
import { startForTest } from '../../support/servers/postgres-group.ts'
import { NEW_ORDER, ORDERS, open, psql, shell } from './postgres.ts'
import { follow, linkIn } from './procedure.ts'

async function pay(url: string, receipt: string): Promise<string> {
  await using holdfast = await open(url)
  return await holdfast.once('payment', () => receipt)
}

const startPrimary = () => startForTest({ settings: ['wal_level=logical'] })

it('refuses the first use under a publication of all tables, until its steps are followed', async () => {
  const [primary, subscriber] = await Promise.all([startPrimary(), startForTest()])
  await sql(primary.url, `${ORDERS}; CREATE PUBLICATION shop FOR ALL TABLES`)
  await sql(subscriber.url, ORDERS)
  await sql(subscriber.url, `CREATE SUBSCRIPTION shop CONNECTION '${primary.url}' PUBLICATION shop`)
  const untilReplicated = async () => {
    await untilTrue(subscriber.url, "bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel")
    const count = await sql(primary.url, `${NEW_ORDER}; SELECT count(*) FROM public.orders`)
    await untilTrue(subscriber.url, `count(*) = ${Number(count)} FROM public.orders`)
  }
  const refusal = await pay(primary.url, 'early').catch((error: unknown) => error)
  expect(refusal).toMatchObject({ transient: false, outcome: 'none' })
  expect(String(refusal)).toContain('holdfast postgres schema | psql "$DATABASE_URL"')
  await untilTrue(primary.url, "to_regnamespace('holdfast') IS NULL")
  await untilReplicated()

  for (const receipt of ['first', 'second']) {
    await follow(linkIn(String(refusal)), [
      async (install, remove) => {
        await shell(subscriber, 'SUBSCRIBER_URL', install)
        await psql(subscriber, remove)
      },
      (install) => shell(primary, 'DATABASE_URL', install),
      (refresh) => psql(subscriber, refresh),
    ])
    expect(await pay(primary.url, receipt)).toBe('first')
    await untilReplicated()
    await untilTrue(subscriber.url, 'count(*) = 1 FROM holdfast.meta, holdfast.record')
  }
})

it.each([
  ['lists its tables', 'TABLE orders', true],
  ['nothing reads', 'ALL TABLES', false],
])('installs the schema beside a publication that %s', async (_, tables, hasSlot) => {
  const { url } = await startPrimary()
  await sql(url, `${ORDERS}; CREATE PUBLICATION shop FOR ${tables}`)
  if (hasSlot) await sql(url, "SELECT pg_create_logical_replication_slot('shop', 'pgoutput')")
  expect(await pay(url, 'first')).toBe('first')
})

it('takes a dropped table for damage, and not for the first use', async () => {
  const { url } = await startPrimary()
  expect(await pay(url, 'first')).toBe('first')
  await sql(url, 'CREATE PUBLICATION shop FOR ALL TABLES; DROP TABLE holdfast.meta CASCADE')
  await sql(url, "SELECT pg_create_logical_replication_slot('shop', 'pgoutput')")
  await using holdfast = await open(url)
  await expect(holdfast.mutex('order').run(() => {})).rejects.toThrow('#repairing-the-schema')
  await untilTrue(url, "to_regclass('holdfast.meta') IS NULL")
})
