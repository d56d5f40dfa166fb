/** Reads the database of the user's client. Returns `undefined` if the client cannot be asked now. */
export type ReadDatabase = () => DatabaseReading | undefined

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
