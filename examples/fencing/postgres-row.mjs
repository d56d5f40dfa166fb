/**
 * A PostgreSQL row that rejects stale writes. `pause.mjs` runs it twice:
 *
 *   node examples/fencing/pause.mjs postgres-row.mjs redis://localhost:6379 postgres://localhost/db
 */
import { setTimeout as work } from 'node:timers/promises'
import { connect } from 'holdfast'
import pg from 'pg'

const [url = 'redis://localhost:6379', database = 'postgres://localhost/postgres'] =
  process.argv.slice(2)
const name = process.env.NAME ?? 'this process'

const holdfast = await connect(url)
const client = new pg.Client(database)
await client.connect()
await client
  .query(`
  CREATE TABLE IF NOT EXISTS fenced_reports (
    id text PRIMARY KEY, body text, fence bigint NOT NULL DEFAULT 0
  )`)
  .catch(ignoreRace)
await client.query(`INSERT INTO fenced_reports (id) VALUES ('daily') ON CONFLICT DO NOTHING`)

/** IF NOT EXISTS can still fail if two processes create the table concurrently. */
function ignoreRace(error) {
  if (error.code !== '23505' && error.code !== '42P07') throw error
}

/** Checks the token and writes in one atomic statement. Returns whether it was accepted. */
async function write(body, fence) {
  const { rowCount } = await client.query(
    'UPDATE fenced_reports SET body = $1, fence = $2 WHERE id = $3 AND fence <= $2',
    [body, fence, 'daily'],
  )
  return rowCount === 1
}

await holdfast
  .mutex('report:daily')
  .run(
    async ({ fence }) => {
      console.log(`holding, fence ${fence}`)
      await work(1500)
      // Checking the lease is not enough: the process could be suspended right after the check.
      const written = await write(`by ${name}`, fence)
      console.log(written ? `written, fence ${fence}` : `refused, fence ${fence} is stale`)
    },
    { ttlMs: 1000 },
  )
  .catch((error) => console.log(`error: ${error.code}`))

const { rows } = await client.query(`SELECT body FROM fenced_reports WHERE id = 'daily'`)
console.log(`the row says: ${rows[0].body}`)
await client.end()
await holdfast.close()
