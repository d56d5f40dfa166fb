import { setTimeout as sleep } from 'node:timers/promises'
import type { Lease } from 'holdfast'
import { type History, now } from '../history.ts'
import { isDisturbed, isImpaired, notesOf, operationsOf, spanOf } from '../queries.ts'
import type { Violation } from '../violation.ts'
import type { Call } from '../worker/call.ts'
import type { Client } from '../worker/client.ts'
import { type Database, openDatabase, queryOnce } from '../worker/database.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

interface Options {
  readonly ttlMs: number
  readonly isTwoPhase: boolean
}

interface Audit {
  readonly total: number
  readonly entries: number
  readonly startedAt: number
}

/** The coordinator finishes a prepared transaction this long after its process gave up on it. */
const ORPHAN_AGE = '20 s'

const DIALECTS = {
  postgres: {
    begin: 'BEGIN ISOLATION LEVEL READ COMMITTED',
    onConflict: 'ON CONFLICT (name) DO UPDATE SET',
  },
  mysql: { begin: 'BEGIN', onConflict: 'ON DUPLICATE KEY UPDATE' },
}

/**
 * Each guarded transaction reads a counter, waits, writes it back plus one and adds a ledger entry,
 * even if its lease has ended meanwhile. Only the guard keeps the two totals equal.
 */
export const workload: Workload<Options> = {
  needs: 'transactions',

  draw: (random, { features }) => ({
    ttlMs: random.pick(SHORT_TTLS_MS),
    isTwoPhase: random.chance(0.5) && features.includes('prepared transactions'),
  }),

  async run(client, options) {
    const { ttlMs } = options
    const pool = await openDatabase(client)
    const mutex = client.holdfast.mutex(client.id, { ttlMs })
    const transfer = (): Promise<void> =>
      client.call('guard', client.id, (call) =>
        mutex.run((lease) => increment(client, call, lease, pool, options), { timeoutMs: 15_000 }),
      )
    const supervise = (): Promise<unknown> => audit(client, pool).catch(() => {})
    await Promise.all([client.repeat(transfer), client.repeat(supervise, { pauseMs: 3000 })])
    pool.end()
  },

  *check(history, id) {
    yield* checkRefusals(history, id)
    const audits = notesOf<Audit>(history, 'audit', id)
    const commits = operationsOf(history, id).filter(({ output }) => output === 'committed')
    if (audits.length === 0 && commits.length > 20) {
      yield { check: 'liveness', message: 'was never audited', lock: id, from: 0, to: 0 }
    }
    let previous = { at: 0, lost: 0 }
    for (const { at, data } of audits) {
      const { entries, total, startedAt } = data
      if (entries - total > previous.lost) {
        const message = `${entries} transactions committed, but the total is ${total}`
        // The first of the two may have stayed prepared for a long time.
        yield { check: 'total', message, lock: id, from: previous.at - 60_000, to: at }
      }
      previous = { at, lost: Math.max(entries - total, previous.lost) }
      if (entries >= commits.filter(({ endedAt = 0 }) => endedAt < startedAt).length) continue
      const message = `only ${entries} of the acknowledged transactions are in the ledger`
      yield { check: 'omission', message, lock: id, from: 0, to: at }
    }
  },
}

/** A lease that `guard` refuses is never recorded, so the lease checks do not see it. */
function* checkRefusals(history: History, lock: string): Iterable<Violation> {
  const guarded = new Set(history.leases.map(({ operation }) => operation))
  for (const operation of operationsOf(history, lock)) {
    const { id, process, error } = operation
    if (error?.code !== 'HOLDFAST_LEASE_LOST' || guarded.has(operation)) continue
    const span = spanOf(operation)
    if (isImpaired(history, process, span)) continue
    const [message, isExempt] = [
      `${id} was refused without a cause`,
      isDisturbed(history, span, operation),
    ]
    yield { check: 'failure', message, lock, process, isExempt, ...span }
  }
}

async function increment(
  client: Client,
  call: Call,
  lease: Lease,
  pool: Database,
  { ttlMs, isTwoPhase }: Options,
): Promise<'committed'> {
  const { id: name } = client
  call.progress = 'success'
  const fail = (cause: unknown): never => {
    throw Object.assign(new Error(String(cause)), { code: 'APPLICATION_FAILED' })
  }
  const connection = await pool.connect().catch(fail)
  const query: typeof connection.query = (...statement) =>
    connection.query(...statement).catch(fail)
  const { begin, onConflict } = DIALECTS[pool.dialect]
  let isClean = false
  try {
    await query(begin)
    await connection.guard(lease).catch((error: unknown) => {
      if (error instanceof client.load('holdfast').HoldfastError) throw error
      fail(error)
    })
    const [row] = await query('SELECT total FROM counter WHERE name = $1', name)
    await call.hold(lease, { ttlMs }, client.workMs(ttlMs))
    if (client.random.chance(0.2)) {
      // Now only the open transaction keeps the next holder out.
      await lease.release()
      await sleep(client.random.between(200, 1000))
    }
    const upsert = `INSERT INTO counter VALUES ($1, $2) ${onConflict} total = $2`
    await query(upsert, name, Number(row?.['total'] ?? 0) + 1)
    await query('INSERT INTO ledger VALUES ($1, $2)', name, call.id)
    if (isTwoPhase) {
      await query(`PREPARE TRANSACTION '${call.id}'`)
      await sleep(client.random.between(0, 400))
    }
    await query(isTwoPhase ? `COMMIT PREPARED '${call.id}'` : 'COMMIT')
    isClean = true
    return 'committed'
  } finally {
    connection.release(isClean)
  }
}

async function audit(client: Client, pool: Database): Promise<void> {
  const totals = `SELECT total, (SELECT count(*) FROM ledger WHERE name = $1) AS entries
    FROM counter WHERE name = $1`
  const startedAt = now()
  const [{ total = 0, entries = 0 } = {}] = await queryOnce(pool, totals, client.id)
  client.note('audit', { total, entries: Number(entries), startedAt })
  if (pool.dialect !== 'postgres') return
  const orphans = `SELECT gid FROM pg_prepared_xacts WHERE age(now(), prepared) > '${ORPHAN_AGE}'`
  for (const { gid } of await queryOnce(pool, orphans)) {
    await queryOnce(pool, `COMMIT PREPARED '${String(gid)}'`)
  }
}
