import type { Clock, Timer } from '../../core/contract/clock.ts'
import { startTimeout } from '../../core/timing/timeout.ts'
import { end, type OwnConnection } from './clients.ts'
import { shortMessage } from './errors.ts'
import { ADVISORY_CLASS } from './schema.ts'
import { askPrimary } from './text.ts'

/** An engine that is told what is heard. No call may throw. */
export interface Hearing {
  /** A message for one of the engines that listen. */
  message(text: string): void
  /** Whether messages come has changed: some may have been missed. */
  changed(): void
  /** Whether somebody waits for messages now. */
  isNeeded(): boolean
}

/**
 * Pause before a lost connection is made anew. It doubles with each try in vain, up to `BEAT_MS`: a
 * server that is full, or refuses the user, would else be asked, and log it, four times a second.
 */
const PAUSE_MS = 250

/**
 * How often the connection is asked whether it still stands, and how long the answer may take.
 * Nobody else sends anything on it: what a network drops in silence would be heard of after hours,
 * and until then every grant for this process gets lost.
 */
const BEAT_MS = 5000

/** How often a connection that led through a pooler or elsewhere is tried again. */
const ASTRAY_PAUSE_MS = 60_000

/**
 * The one connection on which all engines of a client listen: a Holdfast for each request would
 * else fill the server with connections. It is made for the first that waits, and ends when all of
 * those are closed. Once it is lost it is made anew while somebody waits, and is left alone
 * otherwise: a server that sleeps when nobody calls must get to that.
 */
export class Ear {
  readonly #make: () => OwnConnection
  readonly #clock: Clock
  readonly #listeners = new Set<Hearing>()
  #connection: OwnConnection | undefined
  #timer: Timer | undefined
  /** Waits for the answer to a beat. */
  #limit: Timer | undefined
  #heardAt = 0
  #started: Promise<void> | undefined
  #process = 0
  /** Tries in a row that did not get to listen. */
  #failures = 0
  /** No connection is made before. */
  #restsUntil = 0
  /** Whether the connection leads through a pooler, behind which nobody hears anything. */
  isPooled = false
  /** Whether the server that keeps the locks does not know the connection. */
  isElsewhere = false
  /** Why the last try to connect was in vain. */
  failure: string | undefined

  constructor(make: () => OwnConnection, clock: Clock) {
    this.#make = make
    this.#clock = clock
  }

  /** The number of the channel that this engine hears, or 0. */
  heardBy(listener: Hearing): number {
    return this.#listeners.has(listener) ? this.#process : 0
  }

  /** Begins to listen, where it does not; resolves when that has succeeded or failed. */
  start(listener: Hearing): Promise<void> {
    if (!this.#listeners.has(listener)) {
      this.#listeners.add(listener)
      if (this.#process !== 0) listener.changed()
    }
    const isQuiet = this.#process !== 0 && this.#clock.now() - this.#heardAt > BEAT_MS
    if (isQuiet && this.#connection !== undefined) this.#ask(this.#connection)
    this.#started ??= this.#connect()
    return this.#started
  }

  /**
   * The server that keeps the locks does not know the connection of this process: it may lead to
   * another database, or to the old primary since a failover.
   */
  async missed(process: number): Promise<void> {
    const connection = this.#connection
    if (connection === undefined || process !== this.#process || this.isElsewhere) return
    this.isElsewhere = true
    try {
      await connection.query(askPrimary('SELECT 1'))
      this.#lost(connection, ASTRAY_PAUSE_MS)
    } catch {
      // The server has only ended it: it is made anew at once.
      this.isElsewhere = false
      this.#lost(connection)
    }
  }

  /** This engine listens no more. With the last one the connection ends. */
  async leave(listener: Hearing): Promise<void> {
    if (!this.#listeners.delete(listener) || this.#listeners.size > 0) return
    const connection = this.#connection
    this.#forget()
    this.#started = undefined
    this.#process = 0
    if (connection !== undefined) await end(connection)
  }

  async #connect(): Promise<void> {
    // Where each request has a Holdfast, each would find out anew that the last one tried in vain.
    const restMs = this.#restsUntil - this.#clock.now()
    if (restMs > 0) return this.#connectLater(restMs)
    let connection: OwnConnection
    try {
      connection = this.#make()
    } catch (error) {
      // Such as a certificate that is being replaced in this moment.
      this.failure = shortMessage(error)
      this.#connectLater()
      return
    }
    this.#connection = connection
    const lost = () => this.#lost(connection)
    this.#limit = startTimeout(this.#clock, lost, 2 * BEAT_MS)
    connection.on('error', lost)
    connection.on('end', lost)
    connection.on('notification', ({ payload = '' }) => {
      this.#heardAt = this.#clock.now()
      for (const listener of this.#listeners) listener.message(payload)
    })
    try {
      await connection.connect()
      const process = await processOf(connection)
      // A pooler announces a number of its own, and so do proxies that let one listen.
      const isDirect = process === connection.processID
      const isPooled = !isDirect && !(await this.#isKept(connection, process))
      if (this.#connection !== connection) return
      this.isPooled = isPooled
      this.isElsewhere = false
      this.failure = undefined
      if (this.isPooled) {
        this.#lost(connection, ASTRAY_PAUSE_MS)
        return
      }
      // The process that grants finds out by this lock whether this one listens.
      const lock = `SELECT pg_advisory_lock(${ADVISORY_CLASS}, ${process})`
      await connection.query(askPrimary(lock))
      await connection.query(`LISTEN holdfast_${process}`)
      if (this.#connection !== connection) return
      this.#limit?.cancel()
      this.#limit = undefined
      this.#process = process
      this.#failures = 0
      this.#heardAt = this.#clock.now()
      this.#beat(connection)
      this.#changed()
    } catch (error) {
      this.failure = shortMessage(error)
      lost()
    }
  }

  /**
   * Whether a connection behind a pooler keeps its process of the server, as in the session mode of
   * PgBouncer. Otherwise it is lent to somebody else after each statement, and what it hears goes
   * nowhere.
   */
  async #isKept(connection: OwnConnection, process: number): Promise<boolean> {
    const other = this.#make()
    const stop = () => void end(other)
    // A pooler may have no second connection to the server for us, and let us wait for minutes.
    const timer = startTimeout(this.#clock, stop, BEAT_MS)
    connection.on('end', stop)
    other.on('error', stop)
    try {
      await other.connect()
      // Most poolers are found out here, before one of their connections listens for nobody.
      if ((await processOf(other)) === process) return false
      if ((await processOf(connection)) !== process) return false
      const isHeard = new Promise<boolean>((resolve) => {
        connection.on('notification', () => resolve(true))
        other.on('end', () => resolve(false))
      })
      await connection.query(`LISTEN holdfast_${process}`)
      await other.query(askPrimary(`SELECT pg_notify('holdfast_${process}', '')`))
      return await isHeard
    } catch {
      return false
    } finally {
      timer.cancel()
      stop()
    }
  }

  #beat(connection: OwnConnection): void {
    this.#timer = this.#clock.setTimer(() => {
      // The answer to the last beat came a little after it.
      const isQuiet = this.#clock.now() - this.#heardAt >= BEAT_MS / 2
      if (isQuiet && this.#isNeeded()) this.#ask(connection)
      this.#beat(connection)
    }, BEAT_MS)
  }

  #ask(connection: OwnConnection): void {
    if (this.#limit !== undefined) return
    const lost = () => this.#lost(connection, 0)
    this.#limit = startTimeout(this.#clock, lost, BEAT_MS)
    connection.query(askPrimary('SELECT 1')).then(() => {
      if (this.#connection !== connection) return
      this.#limit?.cancel()
      this.#limit = undefined
      this.#heardAt = this.#clock.now()
    }, lost)
  }

  #lost(connection: OwnConnection, pauseMs?: number): void {
    if (this.#connection !== connection) return
    this.#forget()
    void end(connection)
    const heard = this.#process !== 0
    this.#process = 0
    if (heard) this.#changed()
    this.#connectLater(pauseMs)
  }

  #forget(): void {
    this.#connection = undefined
    this.#timer?.cancel()
    this.#limit?.cancel()
    this.#limit = undefined
  }

  #changed(): void {
    for (const listener of this.#listeners) listener.changed()
  }

  #isNeeded(): boolean {
    return [...this.#listeners].some((listener) => listener.isNeeded())
  }

  #connectLater(pauseMs = Math.min(BEAT_MS, PAUSE_MS * 2 ** this.#failures++)): void {
    this.#restsUntil = this.#clock.now() + pauseMs
    this.#timer = this.#clock.setTimer(() => {
      this.#started = this.#isNeeded() ? this.#connect() : undefined
    }, pauseMs)
  }
}

/** The process of the server that a connection has now. */
async function processOf(connection: OwnConnection): Promise<number> {
  const { rows } = await connection.query(askPrimary('SELECT pg_backend_pid() AS pid'))
  return Number(rows[0]?.['pid'])
}

/** What one connection can be shared for. */
interface SharedEar {
  readonly address: string | undefined
  readonly clock: Clock
  readonly ear: Ear
}

const ears = new WeakMap<object, readonly SharedEar[]>()

/** The ear of this client for this address; `make` makes the connections of a new one. */
export function earOf(
  client: object,
  { address, clock }: Omit<SharedEar, 'ear'>,
  make: () => OwnConnection,
): Ear {
  const known = ears.get(client) ?? []
  const found = known.find((one) => one.address === address && one.clock === clock)
  if (found !== undefined) return found.ear
  const ear = new Ear(make, clock)
  ears.set(client, [...known, { address, clock, ear }])
  return ear
}
