import { type Attempt, NOT_A_TRANSACTION, type ResultTable } from '../shared/once-in.ts'
import { createQuery } from './clients/adapters.ts'
import {
  boundMethod,
  isPostgresJs3,
  postgresJsOf,
  takesSeveralStatements,
  usesSeveralConnections,
} from './clients/detection.ts'
import { columnValue, onPrimary } from './clients/query.ts'
import type { PostgresClient } from './clients/types.ts'
import { sqlState } from './errors.ts'
import { onceInSchema } from './result-schema.ts'

const NOW = '(extract(epoch FROM clock_timestamp()) * 1000)::bigint'
/** With `||`, the planner would inline an SQL function for each operand that is not text. */
const IDENTITY = "concat(pg_backend_pid(), ' ', extract(epoch FROM now()))"
/** No transaction is open, or it is not the one that has the savepoint. */
const NO_SAVEPOINT = /^(25P01|3B001)$/
const UNDEFINED_TABLE = '42P01'
const MAX_CLAIMS = 100
/** Neither a claim nor Base64. */
const ENDED = '-'

type Query = ResultTable['query']

/** The table of `onceIn` in a transaction of the application. `method` names the caller in errors. */
export function tableOf(transaction: PostgresClient, method = 'onceIn'): ResultTable {
  const query = queryOf(transaction, method)
  if (usesSeveralConnections(transaction)) throw new TypeError(NOT_A_TRANSACTION)
  if (isPostgresJs3(transaction)) {
    throw new TypeError(
      `${method}() needs postgres.js 4, because 3 reconnects inside a transaction. ` +
        'Upgrade it: npm install postgres@4',
    )
  }
  return {
    engine: 'postgres',
    // A replica would name a different transaction.
    query: (sql, ...values) => query(sql.includes(IDENTITY) ? onPrimary(sql) : sql, ...values),
    now: NOW,
    identity: IDENTITY,
    byId: 'holdfast_result',
    attempt: (attempt) => runAttempt(transaction, query, attempt),
  }
}

function queryOf(transaction: object, method: string): Query {
  const run = createQuery(transaction, method)
  return async (sql, ...values) => {
    try {
      const rows = await run(sql, values)
      return sql.includes('answer') ? rows.map((row) => columnValue(row, 'answer') as string) : []
    } catch (cause) {
      const state = sqlState(cause)
      if (NO_SAVEPOINT.test(state)) throw new TypeError(NOT_A_TRANSACTION, { cause })
      if (state !== UNDEFINED_TABLE) throw cause
      throw new TypeError(
        "The transaction's database or search_path lacks the table holdfast_result. Create it in a " +
          `migration with this statement, which onceInSchema() returns:\n\n${onceInSchema()};`,
        { cause },
      )
    }
  }
}

async function runAttempt(
  transaction: PostgresClient,
  query: Query,
  attempt: Attempt,
): Promise<string> {
  const { identity, claim, work, onEnded } = attempt
  const savepoint = `SAVEPOINT ${attempt.savepoint}`
  const inSequence = async (first: string, second: string): Promise<string[]> => {
    if (takesSeveralStatements(transaction)) return await query(`${first}; ${second}`)
    await query(first)
    return await query(second)
  }
  try {
    // Outside a transaction, the savepoint fails, and the claim is not made.
    let [value] = await inSequence(savepoint, claimStatement(attempt))
    value ??= await claimAgain(query, attempt)
    if (value === ENDED) throw new TypeError(NOT_A_TRANSACTION)
    if (value === claim) {
      value = await inOwnScope(transaction, async (scope) => {
        const result = await work(scope)
        await store(scope === transaction ? query : queryOf(scope, 'onceIn'), attempt, result)
        return result
      })
    }
    // Fails if the transaction has ended meanwhile.
    await query(`RELEASE ${savepoint}`)
    return value
  } catch (error) {
    // After a timeout, the connection may serve another request. A missing savepoint would abort
    // that transaction, whose COMMIT would then roll back without an error. If this read fails, the
    // transaction is aborted already.
    const [current] = await query(onPrimary(`SELECT ${IDENTITY} AS answer`)).catch(() => [identity])
    if (current !== identity) onEnded()
    else await inSequence(`ROLLBACK TO ${savepoint}`, `RELEASE ${savepoint}`).catch(onEnded)
    throw error
  }
}

/**
 * Returns the claim, or the live value that prevented it. The insert waits for a duplicate, and
 * raises 40001 if the transaction's snapshot hides its result. Unlike DO UPDATE, it locks nothing
 * for a replay. After an insert, the table is not read: under SERIALIZABLE, a read would conflict
 * with the claims of other keys.
 */
function claimStatement({ identity, id, claim }: Attempt): string {
  const isOpen = `${IDENTITY} = '${identity}'`
  return `WITH claimed AS (
    INSERT INTO holdfast_result (id, value) SELECT '${id}', '${claim}' WHERE ${isOpen}
    ON CONFLICT (id) DO NOTHING RETURNING value)
  SELECT value AS answer FROM claimed
  UNION ALL SELECT '${ENDED}' WHERE NOT (${isOpen})
  UNION ALL SELECT value FROM holdfast_result WHERE ${isOpen} AND NOT EXISTS (SELECT FROM claimed)
    AND id = '${id}' AND (expires_at IS NULL OR expires_at > ${NOW})`
}

/** The row has expired, or was committed after the statement had begun. */
async function claimAgain(query: Query, attempt: Attempt): Promise<string> {
  const { id } = attempt
  for (let count = 0; count < MAX_CLAIMS; count++) {
    await query(`DELETE FROM holdfast_result WHERE id = $1 AND expires_at <= ${NOW}`, id)
    const [value] = await query(claimStatement(attempt))
    if (value !== undefined) return value
  }
  throw new TypeError('Row-level security hides a row of holdfast_result from this role.')
}

/**
 * Under SERIALIZABLE, an UPDATE would conflict with the claims of other keys. If the claim is gone,
 * this inserts an expired row, and throws. It inserts nothing in the connection's next transaction.
 */
async function store(query: Query, attempt: Attempt, value: string): Promise<void> {
  const { identity, id, claim, expiry } = attempt
  const [isStored] = await query(
    `INSERT INTO holdfast_result AS r (id, value, expires_at)
    SELECT $1, '', 0 WHERE ${IDENTITY} = $2 ON CONFLICT (id)
    DO UPDATE SET value = $3, expires_at = ${expiry} WHERE r.value = $4
    RETURNING (value <> '')::text AS answer`,
    id,
    identity,
    value,
    claim,
  )
  if (isStored === 'true') return
  // If the claim has committed early, later calls replay the result instead of being blocked.
  await query(
    `UPDATE holdfast_result SET value = $1, expires_at = ${expiry} WHERE id = $2 AND value = $3`,
    value,
    id,
    claim,
  )
  throw new TypeError(NOT_A_TRANSACTION)
}

/**
 * postgres.js fails a transaction after any failed statement, even a caught one, unless that was
 * sent through the object of a nested transaction. So the work gets such an object.
 */
async function inOwnScope(
  transaction: PostgresClient,
  run: (scope: object) => Promise<string>,
): Promise<string> {
  const sql = postgresJsOf(transaction)
  // A reserved connection has neither that rule nor savepoint().
  const nest =
    sql &&
    boundMethod(sql, 'savepoint') &&
    boundMethod(transaction, sql === transaction ? 'savepoint' : 'transaction')
  return nest === undefined ? await run(transaction) : ((await nest(run)) as string)
}
