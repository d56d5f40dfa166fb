import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { eq, sql } from 'drizzle-orm'
import { connect } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { createApp } from './app.ts'
import { openDatabase, reports, tenants } from './db.ts'
import { pay as credit } from './payments.ts'
import { scheduleReports } from './reports.ts'

const { DATABASE_URL: url = '' } = process.env
assert.ok(url, 'Set DATABASE_URL to the URL of a PostgreSQL database for tests.')

/** Two instances in one process compete as two replicas would. */
async function startReplica() {
  const holdfast = await connect(url)
  const db = await openDatabase(holdfast, url)
  const app = createApp(holdfast, db, scheduleReports(holdfast, db, 200))
  const send = async (method: string, path: string, body?: object, key = '') => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': key }
    const response = await app.request(path, { method, headers, body: JSON.stringify(body) })
    return { status: response.status, text: await response.text() }
  }
  return { holdfast, db, send }
}

const [first, second] = await Promise.all([startReplica(), startReplica()])
after(async () => {
  for (const { holdfast, db } of [first, second]) {
    await holdfast.close({ finishMs: 25_000 })
    await db.$client.end()
  }
})

const IN_2099 = '0 0 0 1 1 * 2099'

const save = (id: string, cron: string | null, timezone?: string) =>
  first.send('PUT', `/tenants/${id}/schedule`, { cron, timezone })
const find = async (id: string) =>
  (await first.db.select().from(tenants).where(eq(tenants.id, id)))[0]
const countReports = (id: string) => first.db.$count(reports, eq(reports.tenant, id))

async function until(condition: () => Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + 60_000; !(await condition()); await sleep(50)) {
    assert.ok(Date.now() < deadline, `Timed out: ${condition.toString()}`)
  }
}

const settings = async (id: string) =>
  JSON.parse((await second.send('GET', `/tenants/${id}/schedule`)).text)
const sendNow = (id: string) => first.send('POST', `/tenants/${id}/reports`)

test('shows the last run, and the next one straight after an edit', async () => {
  const id = randomUUID()
  assert.equal((await second.send('GET', `/tenants/${id}/schedule`)).status, 404)
  await save(id, IN_2099)
  const timing = { cron: IN_2099, timezone: null }
  const nextRun = '2099-01-01T00:00:00.000Z'
  assert.deepEqual(await settings(id), { ...timing, lastRun: null, nextRun, delayed: false })

  assert.equal((await sendNow(id)).status, 202)
  await until(async () => (await settings(id)).lastRun?.outcome === 'succeeded')
  await save(id, IN_2099, 'Asia/Tokyo')
  const edited = await settings(id)
  assert.equal(edited.nextRun, '2098-12-31T15:00:00.000Z')
  assert.deepEqual(Object.keys(edited.lastRun), ['startedAt', 'outcome'])
})

test('sends now only while the row is on', async () => {
  const id = randomUUID()
  assert.equal((await sendNow(id)).status, 404)
  await save(id, IN_2099)
  await until(async () => (await first.holdfast.job(`report:${id}`)) !== null)
  await save(id, null)
  assert.equal((await sendNow(id)).status, 409)
  await until(async () => (await first.holdfast.job(`report:${id}`))?.offSince !== undefined)

  await save(id, IN_2099)
  assert.equal((await sendNow(id)).status, 202)
  await until(async () => (await settings(id)).lastRun?.outcome === 'succeeded')
  assert.equal(await countReports(id), 1)
})

test('queues one report while the family is deferred', async () => {
  const id = randomUUID()
  await save(id, IN_2099)
  await until(async () => (await first.holdfast.job(`report:${id}`)) !== null)
  await first.holdfast.deferFamily('report')
  try {
    const queued = { status: 202, text: '{"status":"queued"}' }
    assert.deepEqual(await Promise.all([sendNow(id), sendNow(id)]), [queued, queued])
    const { delayed, lastRun } = await settings(id)
    assert.deepEqual([delayed, lastRun], [true, null])
  } finally {
    await first.holdfast.resumeFamily('report')
  }
  await until(async () => (await settings(id)).lastRun?.outcome === 'succeeded')
  assert.deepEqual((await first.holdfast.job(`report:${id}`))?.requested, [])
  assert.equal(await countReports(id), 1)
})

test('previews a schedule, and keeps it if an edit is invalid', async () => {
  const id = randomUUID()
  const { text } = await save(id, '0 9 * * *', 'Asia/Tokyo')
  assert.equal(text.match(/T00:00:00\.000Z/g)?.length, 3)

  assert.equal((await save(id, '0 25 * * *')).status, 400)
  const refused = await save(id, '0 8 * * *', 'Asia/Tokio')
  assert.equal(refused.status, 400)
  assert.match(refused.text, /Asia\/Tokio/)
  assert.equal((await find(id))?.cron, '0 9 * * *')
})

test('writes reports until the tenant switches them off', async () => {
  const [id, other] = [randomUUID(), randomUUID()]
  for (const each of [id, other]) await save(each, '* * * * * *')
  await until(async () => (await countReports(id)) > 0)

  await save(id, null)
  const offAt = Date.now()
  const latestTick = async (tenant: string) => {
    const { text } = await second.send('GET', `/tenants/${tenant}/reports`)
    return Date.parse((JSON.parse(text) as { tick: string }[])[0]?.tick ?? '')
  }
  await until(async () => (await latestTick(other)) > offAt + 1000)
  assert.ok((await latestTick(id)) <= offAt)
  await save(other, null)
})

test('keeps control characters in a setting out of the log', async (t) => {
  const logged = t.mock.method(console, 'error', () => {})
  assert.equal((await save(randomUUID(), null, '\0\n\u001b[2J')).status, 400)
  assert.equal(logged.mock.callCount(), 0)
})

/** Commits the change after a run has received its row, and returns the reported balances. */
async function reportDuring(change: { balance: number } | { cron: null }): Promise<number[]> {
  const id = randomUUID()
  const job = () => first.holdfast.job(`report:${id}`)
  const hasRun = async () => (await job())?.runs[0]?.outcome === 'succeeded'
  await save(id, IN_2099)
  await until(async () => (await job()) !== null)
  await first.db.transaction(async (tx) => {
    await tx.update(tenants).set(change).where(eq(tenants.id, id))
    await first.holdfast.runJob(`report:${id}`)
    const waiters = sql`
      SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))`
    await until(async () => Boolean((await tx.execute(waiters)).rowCount) || (await hasRun()))
  })
  await until(hasRun)
  const written = await first.db.select().from(reports).where(eq(reports.tenant, id))
  return written.map(({ balance }) => balance)
}

test('reports a balance that has changed since the row was listed', async () => {
  assert.deepEqual(await reportDuring({ balance: 7 }), [7])
})

test('writes no report if the row was switched off since it was listed', async () => {
  assert.deepEqual(await reportDuring({ cron: null }), [])
})

test('credits a payment once, however often it is sent', async () => {
  const id = randomUUID()
  const pay = (replica: typeof first, amount: number) =>
    replica.send('POST', `/tenants/${id}/payments`, { amount }, 'order-1')
  assert.equal((await pay(first, 5)).status, 404)
  const payment = { tenant: id, idempotencyKey: 'order-1', amount: 5 }
  await assert.rejects(credit(first.db, payment), /does not exist/)
  await save(id, null)

  const [one, two] = await Promise.all([pay(first, 5), pay(second, 5)])
  assert.equal(one.status, 201)
  assert.deepEqual(two, one)
  assert.equal((await pay(second, 6)).status, 422)

  assert.deepEqual(await pay(second, 5), one)
  assert.equal((await find(id))?.balance, 5)
})

test('stays healthy if a row has failed and is off', async () => {
  const id = randomUUID()
  const row: { id: string; everyMs: number | null } = { id, everyMs: 100 }
  const options = { list: () => [row], refreshMs: 100, onError() {} }
  const failing = scheduleEach(first.holdfast, 'failing', options, () => {
    row.everyMs = null
    throw new Error('The address does not exist.')
  })
  await until(async () => {
    const job = await first.holdfast.job(`failing:${id}`)
    return Boolean(job?.failed && job.offSince)
  })
  await failing.stop()
  assert.equal((await first.send('GET', '/health')).status, 200)
})

test('is healthy only while Holdfast reaches the database', async () => {
  assert.equal((await second.send('GET', '/health')).status, 200)
  await second.holdfast.close({ finishMs: 25_000 })
  assert.equal((await second.send('GET', '/health')).status, 503)
})
