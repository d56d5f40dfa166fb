// @module-tag full
// @module-tag mysql
// @module-tag mariadb
import { connect, type Finding } from 'holdfast'
import { expect, it } from 'vitest'
import { describeFlavors } from '../../engines/mysql/support.ts'
import { until } from '../../support/until.ts'
import { follow, linkIn, stepsOf } from './procedure.ts'

const LINK = 'docs/engines/mysql.md#restoring-a-primary-key'
const TABLES = ['holdfast_meta', 'holdfast_lock', 'holdfast_snapshot', 'holdfast_guard']
const TIMEOUTS = { commandTimeoutMs: 20_000, connectTimeoutMs: 30_000 }

async function keyFindings(url: string): Promise<Finding[]> {
  await using holdfast = await connect(url, TIMEOUTS)
  return (await holdfast.diagnose()).filter(({ code }) => code === 'schema-incomplete')
}

const lineFor = (table: string, block: string): string =>
  block.split('\n').find((line) => line.includes(table)) as string

describeFlavors(({ flavor, database }) => {
  /** A database with a stored result and an owned lock. */
  async function setUp() {
    const { url, sql } = await database()
    await using holdfast = await connect(url, TIMEOUTS)
    await holdfast.once('receipt', () => 'first')
    await holdfast.mutex('document').ownedBy('ann').acquire({ ttlMs: 3_600_000 })
    return { url, sql }
  }

  it.each(TABLES)('fails without the key of %s, and its repair keeps all data', async (table) => {
    const { url, sql } = await setUp()
    await sql(`ALTER TABLE ${table} DROP PRIMARY KEY`)
    const findings = await keyFindings(url)
    expect(findings).toMatchObject([
      { severity: 'danger', seen: `The schema lacks the primary key of ${table}.` },
    ])
    await follow(linkIn(findings[0]?.advice ?? ''), [
      () => {},
      (add) => sql(lineFor(table, add)),
      (_duplicates) => {},
      async () => expect(await keyFindings(url)).toEqual([]),
    ])
    await using holdfast = await connect(url, TIMEOUTS)
    expect(await holdfast.once('receipt', () => 'second')).toBe('first')
    expect(await holdfast.mutex('document').tryAcquire()).toBeNull()
  })

  it.each(['holdfast_lock', 'holdfast_snapshot'])(
    'deletes only the names with duplicates in %s, and only after their leases',
    async (table) => {
      const { url, sql } = await setUp()
      const [add = '', duplicates = ''] = stepsOf(LINK).flat()
      {
        await using holdfast = await connect(url, TIMEOUTS)
        const isCompacted = async () => {
          await holdfast.mutex('busy').run(() => {})
          return (await sql("SELECT 1 FROM holdfast_snapshot WHERE name = 'busy'")).length > 0
        }
        await until(isCompacted, { what: 'a snapshot', timeoutMs: 30_000 })
        await holdfast.mutex('busy').ownedBy('bob').acquire({ ttlMs: 3_600_000 })
      }
      await sql(`ALTER TABLE ${table} DROP PRIMARY KEY;
        INSERT INTO ${table} SELECT * FROM ${table} WHERE name = 'busy'`)
      expect(await keyFindings(url)).toHaveLength(1)
      await sql(duplicates)
      await expect(sql(lineFor(table, add))).rejects.toThrow('Duplicate entry')

      // The owned lock expires.
      await sql("UPDATE holdfast_lock SET lock_until = 1 WHERE name = 'busy'")
      await sql(duplicates)
      await sql(lineFor(table, add))
      await using holdfast = await connect(url, TIMEOUTS)
      expect(await holdfast.inspect('busy')).toMatchObject({ holders: [] })
      expect(await holdfast.recovery()).not.toBeNull()
      expect(await holdfast.once('receipt', () => 'second')).toBe('first')
      expect((await holdfast.inspect('document'))?.holders).toHaveLength(1)
    },
  )

  if (flavor === 'mariadb') return

  it('does not take an invisible key for the right one', async () => {
    const { url, sql } = await setUp()
    await sql(`SET sql_generate_invisible_primary_key = ON;
      CREATE TABLE copied AS SELECT * FROM holdfast_snapshot;
      DROP TABLE holdfast_snapshot; RENAME TABLE copied TO holdfast_snapshot`)
    expect(await keyFindings(url)).toHaveLength(1)
    const add = lineFor('holdfast_snapshot', stepsOf(LINK).flat()[0] ?? '')
    await sql(add.replace('ADD', 'DROP PRIMARY KEY, DROP COLUMN my_row_id, ADD'))
    expect(await keyFindings(url)).toEqual([])
  })
})
