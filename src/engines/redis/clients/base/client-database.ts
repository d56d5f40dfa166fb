/**
 * Reads the database of the user's client, or yields `undefined` if that cannot be asked now.
 * `reachServer` resolves at the server's next reply on Holdfast's own connection, or rejects.
 */
export type ReadDatabase = (
  reachServer: () => Promise<unknown>,
) => DatabaseReading | undefined | Promise<DatabaseReading | undefined>

/** The client's selected database. If that takes a request, its reply updates this object. */
export interface DatabaseReading {
  /** The database of Holdfast's connections. */
  readonly used: number
  selected: number | undefined
  /** Whether another reading could not learn more. */
  isFinal: boolean
  /** Resolves when the request has settled or is overdue. */
  waited?: Promise<void>
}
