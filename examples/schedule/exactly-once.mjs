/**
 * A job whose effect in PostgreSQL happens exactly once per tick, even if its process is killed
 * after the commit and another one retries. Start it a few times:
 * `node examples/schedule/exactly-once.mjs postgres://localhost/db "0-59/5 * * * * *" 1000`, where
 * the job goes on for 1000 ms before and after its commit.
 */
import { setTimeout as work } from 'node:timers/promises'
import { createHoldfast, shutDownOnSignal } from 'holdfast'
import { onceIn, onceInSchema } from 'holdfast/postgres'
import { schedule } from 'holdfast/schedule'
import pg from 'pg'

const [url = 'postgres://localhost/postgres', cron = '*/5 * * * * *', workMs = '100'] =
  process.argv.slice(2)

const holdfast = createHoldfast({ url })
const pool = new pg.Pool({ connectionString: url, statement_timeout: 20_000 })
pool.on('error', console.error)

await holdfast.mutex('billing:schema').run(async () => {
  await pool.query(onceInSchema())
  await pool.query('CREATE TABLE IF NOT EXISTS charges (tick timestamptz, cents integer)')
})

async function bill({ tick, signal }) {
  async function charge(transaction) {
    await transaction.query('INSERT INTO charges VALUES ($1, 500)', [tick])
    console.log(`${tick.toISOString()} charging`)
    await work(Number(workMs), undefined, { signal })
  }
  const onReplay = () => console.log(`${tick.toISOString()} already charged`)
  const client = await pool.connect()
  try {
    await client.query('BEGIN')
    await onceIn(client, `billing:${tick.toISOString()}`, charge, { onReplay })
    await client.query('COMMIT')
  } finally {
    // Closing the connection also rolls back a transaction that has failed.
    client.release(true)
  }
  console.log(`${tick.toISOString()} committed`)
  await work(Number(workMs), undefined, { signal })
}

// Retries make the effect happen at least once, and onceIn makes it happen at most once.
const options = {
  cron,
  retries: 5,
  retryDelayMs: 5000,
  catchUp: true,
  ttlMs: 3000,
  maxHoldMs: 4 * 3_600_000,
}
schedule(holdfast, 'billing', { ...options, onError: console.error }, bill)

shutDownOnSignal(holdfast, { onClosed: () => pool.end() })
console.log('scheduled')
