import { setTimeout as sleep } from 'node:timers/promises'
import { type History, now } from '../history.ts'
import { groupBy, notesOf, operationsOf } from '../queries.ts'
import type { Violation } from '../violation.ts'
import type { Client } from '../worker/client.ts'
import { type Database, openDatabase, queryOnce, type Session } from '../worker/database.ts'
import type { Workload } from '../workload.ts'

/** The operation that made a debit is its receipt. */
interface Debit {
  readonly request: string
  readonly receipt: string
}

interface Answer extends Debit {
  /** The request's debits, as its transaction saw them afterwards. */
  readonly receipts: readonly string[]
}

interface Audit {
  readonly debits: readonly Debit[]
  readonly startedAt: number
}

/** A serialization failure or a deadlock, after which an application repeats its transaction. */
const CONFLICTS = ['40001', 'ER_LOCK_DEADLOCK']
const DECLINED = new Error('The payment was declined.')

/** Every process gets the same requests. Only `onceIn` keeps each to one row of the table `debit`. */
export const workload: Workload = {
  needs: 'transactions',

  draw: () => ({ ttlMs: 10_000 }),

  async run(client) {
    const pool = await openDatabase(client)
    const step = (): Promise<void> => {
      // An earlier release has no `onceIn`.
      if (client.settings.deployment.version !== 'current')
        return client.call('idle', client.id, async () => undefined)
      const request = String(Math.floor(now() / 500) - client.random.pick([0, 0, 0, 1, 2, 20, 60]))
      return client.call('pay', client.id, (call) => pay(client, pool, request, call.id))
    }
    const supervise = (): Promise<unknown> => audit(client, pool).catch(() => {})
    await Promise.all([
      client.repeat(step, { tasks: 2 }),
      client.repeat(supervise, { pauseMs: 6000 }),
    ])
    await supervise()
    pool.end()
  },

  *check(history, id) {
    yield* checkAnswers(history, id)
    yield* checkAudits(history, id)
  },
}

/** Resolves to `false` if the caller got no receipt. */
async function pay(
  client: Client,
  pool: Database,
  request: string,
  receipt: string,
): Promise<Answer | false> {
  let session: Session | undefined
  let isClean = false
  try {
    session = await pool.connect()
    await session.query('BEGIN')
    const answer = await debitOnce(client, session, { request, receipt })
    if (client.random.chance(0.05)) {
      // The commit may or may not arrive, and its reply is lost.
      session.query('COMMIT').catch(() => {})
      await sleep(client.random.between(0, 2))
      return false
    }
    const commits = client.random.chance(0.95)
    await session.query(commits ? 'COMMIT' : 'ROLLBACK')
    isClean = true
    return commits && answer
  } catch (error) {
    if (error instanceof client.load('holdfast').HoldfastError) throw error
    if (CONFLICTS.includes((error as { code: string }).code)) return false
    throw Object.assign(new Error(String(error)), { code: 'APPLICATION_FAILED' })
  } finally {
    session?.release(isClean)
  }
}

/** A decline follows the write, and its transaction still commits. */
async function debitOnce(
  { id, random }: Client,
  session: Session,
  { request, receipt: own }: Debit,
): Promise<Answer | false> {
  try {
    const receipt = await session.onceIn(`${id}:${request}`, async () => {
      await session.query('INSERT INTO debit VALUES ($1, $2)', request, own)
      await sleep(random.between(0, 300))
      if (random.chance(0.1)) throw DECLINED
      return own
    })
    const rows = await session.query('SELECT receipt FROM debit WHERE request = $1', request)
    return { request, receipt, receipts: rows.map((row) => String(row['receipt'])) }
  } catch (error) {
    if (error === DECLINED) return false
    throw error
  }
}

async function audit(client: Client, pool: Database): Promise<void> {
  const startedAt = now()
  const debits = await queryOnce(pool, 'SELECT request, receipt FROM debit')
  client.note('audit', { debits, startedAt })
}

function answersOf(history: History, id: string): (Answer & { from: number; to: number })[] {
  return operationsOf<unknown, Answer | false>(history, id).flatMap(
    ({ output, invokedAt: from, endedAt: to = 0 }) => (output ? [{ ...output, from, to }] : []),
  )
}

/** A result shares the fate of its debit, so not even data loss excuses a false one. */
function* checkAnswers(history: History, lock: string): Iterable<Violation> {
  for (const { request, receipt, receipts, from, to } of answersOf(history, lock)) {
    if (receipts.length === 1 && receipts[0] === receipt) continue
    const message = `request ${request} got receipt ${receipt}, but has the debits [${receipts.join()}]`
    yield { check: 'total', message, lock, from, to }
  }
}

/** No request has two debits, and only data loss removes one that was acknowledged. */
function* checkAudits(history: History, lock: string): Iterable<Violation> {
  const answers = answersOf(history, lock)
  const audits = notesOf<Audit>(history, 'audit', lock)
  if (audits.length === 0 && answers.length > 20)
    yield { check: 'liveness', message: 'was never audited', lock, from: 0, to: 0 }
  const missing = new Set<string>()
  for (const { at, data } of audits) {
    const debits = groupBy(data.debits, ({ request }) => request)
    for (const [request, { length }] of debits) {
      const message = `request ${request} was debited ${length} times`
      if (length > 1) yield { check: 'total', message, lock, from: data.startedAt, to: at }
    }
    for (const { request, receipt, from, to } of answers) {
      const isStored = debits.get(request)?.some((debit) => debit.receipt === receipt)
      if (isStored || to >= data.startedAt || missing.has(receipt)) continue
      missing.add(receipt)
      const message = `the acknowledged debit ${receipt} is not in the ledger`
      yield { check: 'omission', message, lock, from, to: at }
    }
  }
}
