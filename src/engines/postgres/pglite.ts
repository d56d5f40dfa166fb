/*
 * PGlite has one session, which Holdfast shares with the application. A statement must not run inside
 * its transaction: ROLLBACK would undo a grant without the holder noticing, and a failure would
 * abort the application's work.
 */

import type { PGlite } from './clients/detection.ts'
import { columnValue, onPrimary, type PostgresRow } from './clients/query.ts'
import { INSUFFICIENT_PRIVILEGE, openTransactionError, type PostgresTask } from './errors.ts'
import { type Invoker, withArgument } from './invoker.ts'
import { CURRENT_ROLE } from './schema.ts'
import { installStatement, readAnswer, selectAnswer, serverError } from './statements.ts'

/**
 * True if this statement started the transaction. Valid only in the simple query protocol: in the
 * extended one, Parse starts the transaction and Execute resets the statement's timestamp.
 */
const STARTED_TRANSACTION = 'pg_catalog.now() = pg_catalog.statement_timestamp()'

/**
 * Reads only the catalog, because a statement that names a missing or forbidden function fails
 * before any condition is evaluated.
 */
const FIRST_CONTACT = onPrimary(`SELECT ${CURRENT_ROLE} AS role,
  (SELECT (pg_catalog.has_schema_privilege(n.oid, 'USAGE')
      AND bool_and(pg_catalog.has_function_privilege(p.oid, 'EXECUTE')))::text
    FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_proc p ON p.pronamespace = n.oid
    WHERE n.nspname = 'holdfast' AND p.proname = 'time_1' GROUP BY n.oid) AS usable`)

/**
 * Query options that check the transaction state when it is the statement's turn, because a BEGIN or
 * ROLLBACK may be queued around it. PGlite reads `blob` just before the statement, and `parsers`
 * just after it. A real parser would do too, but PGlite then copies its whole table of parsers,
 * which takes almost as long as the statement.
 */
class TransactionProbe {
  isOpen = true
  readonly #client: PGlite
  readonly #task: PostgresTask

  constructor(client: PGlite, task: PostgresTask) {
    this.#client = client
    this.#task = task
  }

  get blob(): undefined {
    if (this.#client.isInTransaction()) throw openTransactionError(this.#task, 'none')
    return undefined
  }

  get parsers(): undefined {
    this.isOpen = this.#client.isInTransaction()
    return undefined
  }
}

/**
 * PGlite's clock is too coarse for `STARTED_TRANSACTION` alone, so its own state decides. The
 * condition and the later check remain for a version that reads its options at another time.
 */
export function invokeOnPGlite(client: PGlite): Invoker {
  const run = async (task: PostgresTask, text: string): Promise<PostgresRow | undefined> => {
    const probe = new TransactionProbe(client, task)
    const [result] = await client.exec(text, probe)
    const row = result?.rows[0]
    const hasRun = typeof columnValue(row, 'answer') === 'string'
    if (probe.isOpen) throw openTransactionError(task, hasRun ? 'unknown' : 'none')
    return row
  }
  let isInstalled = false
  return {
    access: 'embedded',
    async call({ task, expression, argument }, limits) {
      if (!isInstalled) assertUsable(await run(task, FIRST_CONTACT))
      isInstalled = true
      const text = withArgument(selectAnswer(expression, limits, STARTED_TRANSACTION), argument)
      return readAnswer(columnValue(await run(task, text), 'answer'))
    },
    install: (task, limits) => run(task, installStatement(limits, STARTED_TRANSACTION)),
  }
}

function assertUsable(contact: PostgresRow | undefined): void {
  const usable = columnValue(contact, 'usable')
  if (usable === 'true') return
  throw usable === 'false'
    ? Object.assign(serverError(INSUFFICIENT_PRIVILEGE, 'permission denied for schema holdfast'), {
        role: columnValue(contact, 'role'),
      })
    : serverError('3F000', 'the schema holdfast is not installed')
}
