/** Run by bun.test.ts. Its arguments are the database's URL and two entry points of the package. */
import assert from 'node:assert'
import pg from 'pg'

const [url, main, postgresEntry] = process.argv.slice(2)
const { connect } = await import(main)
const { guard, onceIn, onceInSchema } = await import(postgresEntry)
const sql = new globalThis.Bun.SQL(url)

const refusal = { name: 'TypeError', message: /connect\('postgres:\/\/user:password@host/ }
await assert.rejects(connect(sql), refusal)
await sql.begin((transaction) => assert.rejects(connect(transaction), refusal))

const pool = new pg.Pool({ connectionString: url, max: 1, idleTimeoutMillis: 0 })
const onlyConnection = await pool.connect()
for (const target of [url, pool]) {
  await using holdfast = await connect(target)
  const mutex = holdfast.mutex(typeof target)
  const lease = await mutex.acquire()
  await sql.begin(async (transaction) => {
    await guard(lease, transaction)
    await lease.release()
    assert.equal(await mutex.tryAcquire(), null)
  })
  const next = await mutex.acquire()
  await using operator = await connect(url)
  await operator.forceRelease(mutex.name)
  const late = sql.begin((transaction) => guard(next, transaction))
  await assert.rejects(late, { name: 'LeaseLostError' })
}
onlyConnection.release()

await sql.unsafe(`${onceInSchema()}; CREATE TABLE ledger (amount int CHECK (amount > 0))`)
const pay = (transaction, amount) =>
  onceIn(transaction, 'payment', async (inner) => {
    await inner`INSERT INTO ledger VALUES (${amount})`
    return amount
  })
await assert.rejects(pay(sql, 1), { name: 'TypeError', message: /not a pool/ })
await sql.begin(async (transaction) => {
  await assert.rejects(pay(transaction, -1), /check constraint/)
  await pay(transaction, 2)
})
assert.equal(await sql.begin((transaction) => pay(transaction, 3)), 2)
assert.deepEqual([...(await sql`TABLE ledger`)], [{ amount: 2 }])

await Promise.all([pool.end(), sql.end()])
console.log('ended')
