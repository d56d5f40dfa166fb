/* How a statement is sent through each kind of client. PGlite is in pglite.ts. */

import type { NeonHttp } from './clients/detection.ts'
import type { OwnPool } from './clients/own-pool.ts'
import { columnValue, inlineParameters } from './clients/query.ts'
import type { PostgresTask } from './errors.ts'
import { callStatement, installStatement, type Limits, readAnswer } from './statements.ts'

/** One evaluation of an SQL expression, usually a call of a lock function. */
export interface Invocation {
  readonly task: PostgresTask
  /** Of type text, and never NULL. `$1` is the argument. */
  readonly expression: string
  readonly argument?: string | undefined
  /** Keeps the argument out of the statement's text, if the client allows it. */
  readonly isConfidential?: boolean | undefined
  /** Overrides the default isolation level, if the client allows it. */
  readonly needsReadCommitted?: boolean
}

/**
 * Only on a `pooled` connection can Holdfast set the isolation level. Over `http`, each statement
 * is a request of its own, and an `embedded` server has no connection.
 */
export type ConnectionAccess = 'pooled' | 'http' | 'embedded'

export interface Invoker {
  readonly access: ConnectionAccess
  /** Resolves to the committed result, or to `undefined` if the slot was in use. */
  call(invocation: Invocation, limits: Limits): Promise<string | undefined>
  install(task: PostgresTask, limits: Limits): Promise<unknown>
}

const READ_COMMITTED = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED;'

export function withArgument(text: string, argument: string | undefined): string {
  return argument === undefined ? text : inlineParameters(text, [argument])
}

export function invokeOnPool(pool: OwnPool): Invoker {
  return {
    access: 'pooled',
    async call({ expression, argument, isConfidential, needsReadCommitted }, limits) {
      const { limitMs, onOverdue } = limits
      const text = callStatement(expression, limits)
      const preamble = needsReadCommitted ? READ_COMMITTED : ''
      // A statement with a parameter must come alone.
      const rows = await (isConfidential && argument !== undefined && preamble === ''
        ? pool.query(text, [argument], limitMs, onOverdue)
        : pool.query(preamble + withArgument(text, argument), undefined, limitMs, onOverdue))
      return readAnswer(columnValue(rows[0], 'answer'))
    },
    install: (_task, limits) => pool.query(installStatement(limits), undefined, limits.limitMs),
  }
}

/** Each request is a transaction of its own, and has no pool to wait in. */
export function invokeOnNeon(client: NeonHttp): Invoker {
  const format = { arrayMode: false, fullResults: false }
  return {
    access: 'http',
    async call({ expression, argument }, limits) {
      const values = argument === undefined ? [] : [argument]
      const [row] = await client.query(callStatement(expression, limits), values, format)
      return readAnswer(columnValue(row, 'answer'))
    },
    install: async (_task, limits) => await client.query(installStatement(limits), [], format),
  }
}
