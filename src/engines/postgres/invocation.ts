/*
 * How a lock function is called through each kind of client. A result counts only if it was
 * committed: inside a transaction of the application, ROLLBACK would undo a grant or a renewal
 * without the holder noticing.
 */

import type { PGlite } from './clients/detection.ts'
import { columnValue, inlineParameters, onPrimary, type Query } from './clients/query.ts'
import { type PostgresTask, shortMessage, transientError } from './errors.ts'

/** One call of a lock function. */
export interface Invocation {
  readonly task: PostgresTask
  /** SQL expression in which `$1` is the argument. */
  readonly expression: string
  /** Empty only for the first call of an engine, which reads the server's time. */
  readonly argument: string
  /** Statements to send first. Only a `pg` pool accepts any. */
  readonly preamble: string
}

/** Resolves to the committed result. Rejects if the connection is inside a transaction. */
export type Invoke = (invocation: Invocation) => Promise<string>

/**
 * True if this statement started the transaction. Valid only in the simple query protocol: in the
 * extended one, Parse starts the transaction and Execute resets the statement's timestamp.
 */
const STARTED_TRANSACTION = 'pg_catalog.now() = pg_catalog.statement_timestamp()'

/** The extended protocol runs a statement in a portal that pg_cursors lists. */
const SIMPLE_PROTOCOL =
  'NOT EXISTS (SELECT 1 FROM pg_catalog.pg_cursors WHERE statement = pg_catalog.current_query())'

const TRANSACTION_STATUS = onPrimary('SELECT pg_catalog.txid_status($1::text::bigint) AS answer')

const OPEN_TRANSACTION =
  'the client used a connection with an open transaction, whose ROLLBACK would undo the ' +
  'lock; pass Holdfast the pool rather than a transaction, and start transactions with your ' +
  "library's transaction API rather than a raw BEGIN on the pool"

/** For a pool that only Holdfast uses. */
export function invokeOnOwnPool(query: Query): Invoke {
  return async ({ expression, argument, preamble }) => {
    const [row] = await query(preamble + onPrimary(`SELECT ${expression} AS answer`), [argument])
    return String(columnValue(row, 'answer'))
  }
}

/** For a `pg` pool of the application. `queryOthers` tries the pool's other connections. */
export function invokeOnSharedPool(query: Query, queryOthers: Query): Invoke {
  return async ({ task, expression, argument, preamble }) => {
    const text = preamble + unlessInTransaction(expression)
    let [row] = await query(text, [argument])
    if (columnValue(row, 'answer') === null) [row] = await queryOthers(text, [argument])
    if (row === undefined) throw transientError(task, 'none', OPEN_TRANSACTION)
    return String(columnValue(row, 'answer'))
  }
}

/**
 * Query options that record the transaction state. PGlite reads `parsers` after the statement and
 * before the next queued one, which could be a ROLLBACK. A real parser would do too, but PGlite
 * then copies its whole table of parsers, which takes almost as long as the statement.
 */
class TransactionProbe {
  isOpen = true
  readonly #client: PGlite

  constructor(client: PGlite) {
    this.#client = client
  }

  get parsers(): undefined {
    this.isOpen = this.#client.isInTransaction()
    return undefined
  }
}

/** PGlite runs in this process, so its transaction state costs no second statement. */
export function invokeOnPGlite(client: PGlite): Invoke {
  return async ({ task, expression, argument }) => {
    const probe = new TransactionProbe(client)
    const text = inlineParameters(`SELECT ${expression} AS answer`, [argument])
    const [result] = await client.exec(text, probe)
    if (probe.isOpen) throw transientError(task, 'unknown', OPEN_TRANSACTION)
    return String(columnValue(result?.rows[0], 'answer'))
  }
}

/**
 * For any other client. Most send a statement without parameters in the simple protocol. Once the
 * server has reported that, it can refuse a call inside a transaction at no extra cost. For the
 * rest, a second statement confirms that each write was committed.
 *
 * Other connections are not tried: that would reorder the pool, and send the application's COMMIT
 * to the wrong connection.
 */
export function invokeOnClient(query: Query): Invoke {
  let isSimple = false
  return async ({ task, expression, argument }) => {
    if (isSimple) {
      const [row] = await query(inlineParameters(unlessInTransaction(expression), [argument]), [])
      if (columnValue(row, 'answer') === null) throw transientError(task, 'none', OPEN_TRANSACTION)
      return String(columnValue(row, 'answer'))
    }
    // The first call writes nothing. Forcing an ID exposes a transaction before it locks any row.
    const [row] = await (argument === ''
      ? query(inlineParameters(withTransactionId(expression, 'txid_current'), [argument]), [])
      : query(withTransactionId(expression, 'txid_current_if_assigned'), [argument]))
    const id = columnValue(row, 'xid')
    if (id === 'simple') isSimple = true
    else if (typeof id === 'string') await confirmCommit(query, task, id)
    return String(columnValue(row, 'answer'))
  }
}

/** Inside an enclosing transaction, the statement does nothing and returns NULL. */
function unlessInTransaction(expression: string): string {
  return onPrimary(`SELECT CASE WHEN ${STARTED_TRANSACTION} THEN ${expression} END AS answer`)
}

/** The subquery makes the call run before the transaction ID is read. */
function withTransactionId(expression: string, idFunction: string): string {
  return onPrimary(
    `SELECT answer, CASE WHEN ${STARTED_TRANSACTION} AND ${SIMPLE_PROTOCOL} THEN 'simple' ` +
      `ELSE pg_catalog.${idFunction}()::text END AS xid FROM (SELECT ${expression} AS answer) AS called`,
  )
}

/** The call has run, so every failure here leaves its outcome unknown. */
async function confirmCommit(query: Query, task: PostgresTask, id: string): Promise<void> {
  const [row] = await query(TRANSACTION_STATUS, [id]).catch((error: unknown) => {
    throw transientError(
      task,
      'unknown',
      `the commit could not be confirmed (${shortMessage(error)})`,
    )
  })
  if (columnValue(row, 'answer') !== 'committed')
    throw transientError(task, 'unknown', OPEN_TRANSACTION)
}
