import { createHash } from 'node:crypto'
import { checkName } from '../../../core/options/validation.ts'

/**
 * The table `holdfast_result`, in one transaction of the application. `id` is the key's SHA-256, and
 * `value` is a claim or a result in Base64, so no collation or character set can affect either.
 */
export interface ResultTable {
  /** The database's name in telemetry. */
  readonly engine: 'postgres' | 'mysql'
  /** Resolves to the column `answer`. Each parameter occurs once, in order. */
  readonly query: (sql: string, ...values: string[]) => Promise<string[]>
  /** SQL for the time in Unix milliseconds. */
  readonly now: string
  /** SQL that tells this transaction from others that are open. On MySQL, it names the connection. */
  readonly identity: string
  /** The table's name, with any hint that keeps a statement from locking other rows. */
  readonly byId: string
  /**
   * In a savepoint, inserts the claim unless there is a live row, runs the work if it did, and
   * replaces the claim with the work's value. Resolves to the value that the row then has.
   *
   * It fails before the work outside a transaction, and after it if the transaction has ended. Any
   * failure rolls back to the savepoint. Each database groups the statements as its clients allow.
   */
  readonly attempt: (attempt: Attempt) => Promise<string>
}

/** All text here is free of user input and quotes, so it may be part of a statement. */
export interface Attempt {
  /** A name that no other running call of this process has. */
  readonly savepoint: string
  /** What `ResultTable.identity` was when the call began. */
  readonly identity: string
  readonly id: string
  readonly claim: string
  /** SQL for `expires_at`. */
  readonly expiry: string
  /** Resolves to the value to store, which must be sent as a parameter. */
  readonly work: (transaction: object) => Promise<string>
  /** Call it before failing if the savepoint is gone, and with it the writes of earlier calls. */
  readonly onEnded: () => void
}

export const NOT_A_TRANSACTION: string =
  'transaction must be an open transaction on one connection, not a pool. Pass a connection after ' +
  'BEGIN, or the object that your library passes to its transaction callback. Await onceIn(), and ' +
  'never commit or roll back inside its work.'

export function idOf(key: string): string {
  checkName(key)
  return createHash('sha256').update(key).digest('hex')
}
