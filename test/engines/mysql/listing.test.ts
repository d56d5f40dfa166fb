// @module-tag mysql
// @module-tag mariadb
import { beforeAll } from 'vitest'
import { listingTests } from '../kit/listing.ts'
import { describeFlavors } from './support.ts'

describeFlavors(({ flavor, server, database }) => {
  // With this setting, MariaDB no longer breaks the ties of a sort by the primary key.
  if (flavor === 'mariadb')
    beforeAll(() => server().query('SET GLOBAL max_length_for_sort_data = 100000'))

  listingTests(async () => {
    const { url, sql } = await database()
    const rowsRead = async (): Promise<number> => {
      const rows = await sql(`SHOW GLOBAL STATUS WHERE Variable_name
        IN ('Handler_read_key', 'Handler_read_next', 'Handler_read_prev', 'Handler_read_rnd_next')`)
      return rows.reduce((sum, row) => sum + Number(row['Value']), 0)
    }
    return {
      url,
      async copy(from, to, isRecent) {
        const names = `JSON_TABLE('${JSON.stringify(to)}', '$[*]' COLUMNS (copy TEXT PATH '$')) c`
        await sql(`INSERT INTO holdfast_lock
          SELECT copy, keep_until, ${isRecent ? 'keep_until' : 1}, result_until, job_until, entries
            FROM holdfast_lock, ${names} WHERE name = '${from}';
          INSERT INTO holdfast_snapshot
            SELECT copy, state FROM holdfast_snapshot, ${names} WHERE name = '${from}';
          ANALYZE TABLE holdfast_lock`)
      },
      async examinedBy(work) {
        const before = await rowsRead()
        await work()
        return (await rowsRead()) - before
      },
      async dropIndexes() {
        await sql('ALTER TABLE holdfast_lock DROP KEY lock_until, DROP KEY job_until')
      },
    }
  })
})
