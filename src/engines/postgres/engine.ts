import { type Clock, sleep } from '../../core/contract/clock.ts'
import type {
  Claim,
  Engine,
  EntryStatus,
  Guarantees,
  Held,
  HolderState,
  Kind,
  ListQuery,
  LockPage,
  LockState,
  Occupant,
  QueueEntry,
  ReleaseOptions,
  StatusListener,
  Unknown,
  WaiterState,
} from '../../core/contract/engine.ts'
import { closedError, EngineError, ShapeError } from '../../core/contract/errors.ts'
import type { Expectations, Finding } from '../../core/contract/finding.ts'
import { responsiveNow, startTimeout } from '../../core/timing/timeout.ts'
import { systemClock } from '../../system/clock.ts'
import { isLogging, logCommand } from '../../system/command-log.ts'
import { systemRandom } from '../../system/random.ts'
import { clearInterval, clearTimeout, setInterval, setTimeout } from '../../system/timers.ts'
import { Mailboxes } from '../shared/mailboxes.ts'
import { renewalTimeoutMs } from '../shared/timeouts.ts'
import type { Query } from './clients.ts'
import { diagnoseServer } from './diagnosis.ts'
import { engineError, MISSING, type PostgresTask, passing, sqlState } from './errors.ts'
import type { Invoke } from './invocation.ts'
import type { Ear, Hearing } from './notifications.ts'
import { Outbox } from './outbox.ts'
import { PoolDelay } from './pool-delay.ts'
import { PROTOCOL, postgresSchema, SEPARATOR, withUpgradeCheck } from './schema.ts'
import { statementTimeout } from './statement-timeout.ts'
import { decode, encode, joined, micros } from './text.ts'

/** How the engine is set up, every gap filled. */
export interface PostgresSettings {
  readonly query: Query
  /** Whether `query` takes several statements at once, and answers with the rows of the last. */
  readonly takesSeveral: boolean
  readonly invoke: Invoke
  /** Hears of grants; `undefined`: they are found by looking. */
  readonly ear: Ear | undefined
  readonly clock: Clock
  readonly commandTimeoutMs: number
  /** Ends the client, where it is the engine's own. */
  readonly end?: () => Promise<void>
}

/** How one statement waits for its reply. */
interface ReplyOptions<T> {
  /** Applies if it is shorter than `commandTimeoutMs`. */
  readonly timeoutMs?: number
  /** Receives a reply that arrives after the statement timed out. */
  readonly onLate?: (reply: T) => void
}

const GUARANTEES: Guarantees = {
  fence: true,
  fifo: true,
  push: true,
  shared: true,
  kinds: ['mutex', 'semaphore', 'read-write', 'election'],
}

/** How many statements this process has sent for its locks. */
export const traffic: { commands: number } = { commands: 0 }

/** How often a process looks for grants that it would not hear of. */
const LOOK_MS = 20

/** Most places in one statement, which keeps all of their locks from others until it ends. */
const TOGETHER = 100

/**
 * Above this level the server refuses all but one of the calls that meet on a lock, and each is
 * repeated. It holds for the statements that are sent together with it.
 */
const READ_COMMITTED = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED;'

/**
 * Another call was in the way, or the program gave back a connection within a transaction that had
 * failed, or has another level: the pool drops it for the error.
 */
const TRY_AGAIN = /^(40|25001|25P02)/

/** How often such a call is repeated. */
const COLLISIONS = 20

/** How many requests without an answer are remembered: a server may be silent for hours. */
const MOST_DOUBTFUL = 10_000

/** How long the time that an answer told stands against later ones. */
const TIME_MS = 60_000

/** How long the process is kept alive after a failure, so that the core can try again. */
const ALIVE_MS = 3000

/** Parts between which the answers to several places stand. */
const BETWEEN_PLACES = '\u0001,'

/** Locks in a PostgreSQL database. Every call is one statement in a transaction of its own. */
export class PostgresEngine implements Engine {
  readonly name = 'postgres'
  readonly guarantees: Guarantees = GUARANTEES
  readonly #settings: PostgresSettings
  readonly #mailboxes = new Mailboxes((waits) => this.#attend(waits))
  readonly #listener: Hearing = {
    message: (text) => this.#deliver(text),
    isNeeded: () => this.#mailboxes.expected > 0,
    changed: () => {
      // Who is not in a line yet tells that its grants go unheard, and is looked for.
      for (const place of this.#mailboxes.notOnChannel(undefined)) this.#mailboxes.notify(place)
      this.#startLooks()
    },
  }
  /** The server's clock, by the fastest of the last answers. */
  #serverTime: { readonly sentAt: number; readonly serverUs: number } | undefined
  /** Resolves when somebody who asks for that time has an answer, or none. */
  #askingTime: Promise<void> | undefined
  #installing: Promise<void> | undefined
  /** A schema of an older version was found, and made newer if that was possible. */
  #hasRenewed = false
  /** Sent in front of each call once the level of the program's transactions was in the way. */
  #level = ''
  /** The last call was given up. */
  #isSilent = false
  /** Identities whose request for a lock got no answer: it may still be under way in the server. */
  readonly #doubtful = new Set<string>()
  readonly #outbox = new Outbox()
  readonly #poolDelay: PoolDelay
  /** Ends a call that has no answer yet. */
  readonly #unanswered = new Set<(error: unknown) => void>()
  #looks: NodeJS.Timeout | undefined
  #looking = false
  /** Keeps the process running while somebody waits: the client may have no connection left. */
  #alive: NodeJS.Timeout | undefined
  #aliveAfterFailure: NodeJS.Timeout | undefined
  #closed = false

  constructor(settings: PostgresSettings) {
    this.#settings = settings
    this.#poolDelay = new PoolDelay(settings.commandTimeoutMs)
  }

  /** Makes the schema where it is missing; rejects with `EngineError` when there is no server. */
  async open(): Promise<void> {
    await this.#askTime({ operation: 'connect', lock: undefined })
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    if (claim.wait) this.#mailboxes.expect(claim)
    const task = { operation: 'acquire', lock: claim.name }
    const asked = this.#inTurn(task, () => this.#acquire(claim, task))
    const standing = await asked.catch((error: unknown) => {
      // After an unknown outcome a grant may still come; the caller will repeat or release.
      const isOpen = error instanceof EngineError && error.outcome === 'unknown'
      if (isOpen) this.#doubt(claim.identity)
      else this.#mailboxes.refused(claim)
      throw error
    })
    this.#doubtful.delete(claim.identity)
    if (standing.state === 'waiting') {
      // Nobody waits for the connection: until it is there, looks find what is granted.
      void this.#startListening()
    } else this.#mailboxes.settled(claim, standing.state === 'held' ? standing : undefined)
    return standing
  }

  async #acquire(claim: Claim, task: PostgresTask): Promise<EntryStatus> {
    const { clock, commandTimeoutMs } = this.#settings
    const { name, shape } = claim
    if (claim.isOver?.()) throw passing(task, 'none', 'the call was over before its turn came')
    this.#mailboxes.polling(claim)
    if (this.#serverTime === undefined) await this.#learnTime(task)
    for (let tries = 1; ; tries++) {
      const [sentAt, process] = [clock.now(), this.#process]
      const call = joined([
        encode(name),
        shape.kind,
        shape.capacity,
        claim.permits,
        claim.identity,
        micros(claim.ttlMs),
        micros(claim.waitTtlMs),
        micros(claim.grantTtlMs),
        micros(claim.minHoldMs),
        micros(claim.lockDelayMs),
        encode(claim.about),
        claim.fence ?? 0,
        claim.wait ? 1 : 0,
        claim.ticket ?? '',
        process,
        this.#latestUs(
          sentAt + commandTimeoutMs + this.#poolDelay.estimateMs(responsiveNow(systemClock)),
        ),
      ])
      const answer = (await this.#call(task, 'acquire', call)).split(SEPARATOR)
      const [state, nowUs, kind, capacity] = answer
      if (state === 'again') continue
      // A wait for a connection cannot explain a time in the future: the server's clock was set.
      if (state === 'late' && Number(nowUs) > this.#latestUs(clock.now()))
        this.#serverTime = undefined
      this.#noteTime(sentAt, Number(nowUs))
      if (state === 'shape') {
        throw new ShapeError(name, shape, { kind: kind as Kind, capacity: Number(capacity) })
      }
      // Either the request was late or the server's clock was set; its answer says which.
      if (state !== 'late') return this.#standing(claim, answer, { sentAt, process })
      if (tries > 1 || claim.isOver?.()) {
        throw passing(task, 'none', 'requests reach the server later than commandTimeoutMs')
      }
    }
  }

  /**
   * A request that does not say until when it may run takes the lock for nobody when it is late,
   * such as after a wait for a connection of the pool.
   */
  async #learnTime(task: PostgresTask): Promise<void> {
    // Of all who come at once only the first asks.
    await this.#askingTime
    if (this.#serverTime !== undefined) return
    const asking = this.#askTime(task)
    this.#askingTime = asking.catch(() => undefined)
    await asking
  }

  async #askTime(task: PostgresTask): Promise<void> {
    const sentAt = this.#settings.clock.now()
    const [serverUs, older] = (await this.#call(task, 'time', '')).split(' ')
    this.#noteTime(sentAt, Number(serverUs))
    if (older !== 'older' || this.#hasRenewed) return
    this.#hasRenewed = true
    // What an older schema has works as well.
    await this.#install().catch(() => undefined)
  }

  /**
   * An answer that waited for a connection makes the server's clock seem ahead. One that was faster
   * stands against it for a while, in which the two clocks run apart by little.
   */
  #noteTime(sentAt: number, serverUs: number): void {
    const known = this.#serverTime
    const isRecent = known !== undefined && sentAt - known.sentAt < TIME_MS
    if (isRecent && serverUs > this.#latestUs(sentAt)) return
    this.#serverTime = { sentAt, serverUs }
  }

  /** The server's time at a moment of this process, rather late than early. */
  #latestUs(at: number): number {
    if (this.#serverTime === undefined) return Number.MAX_SAFE_INTEGER
    return Math.ceil(this.#serverTime.serverUs + (at - this.#serverTime.sentAt) * 1000)
  }

  /** The number of the channel on which this process hears, or 0. */
  get #process(): number {
    return this.#settings.ear?.heardBy(this.#listener) ?? 0
  }

  #standing(
    place: QueueEntry,
    answer: readonly string[],
    { sentAt, process }: { sentAt: number; process: number },
  ): EntryStatus {
    const [state, , ...rest] = answer
    if (state === 'held') return held(answer, sentAt)
    if (state !== 'waiting') return { state: 'absent', ...occupant(rest) }
    const [ahead, ticket, lookUs, aliveUntil, channel, ...taken] = rest
    const exchange = { sentAt, aliveUntil: Number(aliveUntil) }
    this.#mailboxes.joined(place, exchange, channel)
    if (process !== 0 && channel === '0') void this.#settings.ear?.missed(process)
    // Asked for before this process heard, as by all that come at once after a start. A look tells
    // the line the channel; otherwise each of them would be served by the next of `#startLooks`.
    if (this.#process !== process && this.#process !== 0) this.#mailboxes.notify(place)
    if (channel !== String(this.#process) || channel === '0') this.#startLooks()
    return {
      state,
      ahead: Number(ahead),
      ticket: Number(ticket),
      lookMs: Math.ceil(Number(lookUs) / 1000),
      ...occupant(taken),
    }
  }

  wait(place: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    return this.#mailboxes.next(place, signal)
  }

  async renew(
    places: readonly QueueEntry[],
    tell?: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    // Leases travel apart from the places that wait, or one would be lost where the line of another
    // lock is long.
    const groups = new Map<boolean, number[]>()
    for (const [index, place] of places.entries()) {
      const waits = this.#mailboxes.channelOf(place) !== undefined
      const group = groups.get(waits)
      if (group === undefined) groups.set(waits, [index])
      else group.push(index)
    }
    if (groups.size < 2 && places.length <= TOGETHER) return await this.#renew(places, tell)
    const standings: (EntryStatus | Unknown)[] = []
    const renewed = [...groups.values()].map(async (group) => {
      for (let from = 0; from < group.length; from += TOGETHER) {
        const batch = group.slice(from, from + TOGETHER)
        const answers = await this.#renewOrDoubt(
          batch.map((index) => places[index] as QueueEntry),
          (at, standing) => tell?.(batch[at] as number, standing),
        )
        for (const [at, index] of batch.entries()) {
          const standing = answers[at] as EntryStatus | Unknown
          standings[index] = standing
          tell?.(index, standing)
        }
      }
    })
    await Promise.all(renewed)
    return standings
  }

  /** What fails for some of the places must not be said of all. */
  async #renewOrDoubt(
    places: readonly QueueEntry[],
    tellLate: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    try {
      return await this.#renew(places, tellLate)
    } catch (error) {
      if (!(error instanceof EngineError)) throw error
      return places.map(() => ({ state: 'unknown', error }))
    }
  }

  async #renew(
    places: readonly QueueEntry[],
    tellLate: StatusListener | undefined,
  ): Promise<readonly EntryStatus[]> {
    const [first] = places
    if (first === undefined) return []
    const process = this.#process
    const call = places.flatMap((place) => [
      encode(place.name),
      place.shape.kind,
      place.identity,
      micros(place.ttlMs),
      micros(place.waitTtlMs),
      micros(place.lockDelayMs),
      place.fence ?? 0,
      process,
    ])
    for (const place of places) this.#mailboxes.polling(place)
    // The failure of a request for many locks is not about the first of them.
    const task = { operation: 'renew', lock: places.length > 1 ? undefined : first.name }
    const sentAt = this.#settings.clock.now()
    const text = await this.#call(task, 'renew', joined(call), {
      timeoutMs: renewalTimeoutMs(places),
      onLate(late) {
        for (const [index, answer] of renewalReplies(late).entries()) {
          if (answer[0] === 'held') tellLate?.(index, held(answer, sentAt))
        }
      },
    })
    const answers = renewalReplies(text)
    return places.map((place, index) => {
      const standing = this.#standing(place, answers[index] ?? [], { sentAt, process })
      if (standing.state === 'held') this.#mailboxes.settled(place, standing)
      return standing
    })
  }

  async release(place: QueueEntry, { force = false }: ReleaseOptions = {}): Promise<boolean> {
    this.#mailboxes.left(place)
    const call = joined([
      encode(place.name),
      place.shape.kind,
      place.identity,
      micros(place.minHoldMs),
      force ? 1 : 0,
      place.fence ?? 0,
    ])
    const task = { operation: 'release', lock: place.name }
    const leave = async () => (await this.#call(task, 'release', call)) === '1'
    return await this.#inTurn(task, async () => {
      const wasThere = await leave()
      if (wasThere || !this.#doubtful.has(place.identity)) return wasThere
      await this.#outwait(place, task)
      this.#doubtful.delete(place.identity)
      return await leave()
    })
  }

  #doubt(identity: string): void {
    const [oldest = ''] = this.#doubtful
    if (this.#doubtful.size === MOST_DOUBTFUL) this.#doubtful.delete(oldest)
    this.#doubtful.add(identity)
  }

  /**
   * Waits until the requests have ended that were under way for this lock. One of them may have
   * made its row and wait for a disk or a replica: a release does not see that row, and the lock
   * would be taken for nobody. Who asks for the lock waits for it, and takes nothing when it is too
   * late.
   */
  async #outwait({ name, shape, identity }: QueueEntry, task: PostgresTask): Promise<void> {
    const tooLate = [encode(name), shape.kind, 1, 1, identity, 0, 0, 0, 0, 0, '', 0, 0, '', 0, 0]
    await this.#call(task, 'acquire', joined(tooLate))
  }

  async inspect(name: string): Promise<LockState | null> {
    const answer = await this.#call({ operation: 'inspect', lock: name }, 'inspect', encode(name))
    return answer === '' ? null : lockState(name, JSON.parse(answer) as Inspected)
  }

  async list({ prefix, cursor = '', limit }: ListQuery): Promise<LockPage> {
    const call = joined([encode(prefix), encode(cursor), limit])
    const answer = await this.#call({ operation: 'list', lock: undefined }, 'list', call)
    const [next = '', ...names] = answer.split(SEPARATOR).map(decode)
    return next === '' ? { names } : { names, cursor: next }
  }

  fenceMicros(): number | undefined {
    if (this.#serverTime === undefined) return undefined
    return this.#latestUs(this.#settings.clock.now())
  }

  async diagnose(expected: Expectations): Promise<readonly Finding[]> {
    // None of the findings is a danger, and a start must not wait for them.
    if (expected.quick) return []
    const task = { operation: 'diagnose', lock: undefined }
    await this.open()
    await this.#listenSoon()
    const query: Query = (text, values) => this.#run(task, () => this.#settings.query(text, values))
    const { ear, takesSeveral } = this.#settings
    const process = this.#process
    const isHeard = (await this.#call(task, 'heard', String(process))) !== '0'
    if (process !== 0 && !isHeard) await ear?.missed(process)
    const { isPooled = false, isElsewhere = false, failure } = ear ?? {}
    return await diagnoseServer(query, {
      isHeard,
      isPooled,
      isElsewhere,
      failure,
      setsLevel: takesSeveral,
    })
  }

  /** Reads a message: "identity fence ttl alive-until", in microseconds, or "identity": look. */
  #deliver(message: string): void {
    const [identity = '', fence, ttlUs, aliveUntil] = message.split(' ')
    if (fence === undefined) return this.#mailboxes.notify({ name: '', identity })
    const ttlMs = Number(ttlUs) / 1000
    this.#mailboxes.push(identity, {
      fence: Number(fence),
      ttlMs,
      aliveUntil: Number(aliveUntil),
    })
  }

  async #startListening(): Promise<void> {
    if (!this.#closed) await this.#settings.ear?.start(this.#listener)
  }

  /** Waits no longer than for a statement, since looks do without it. */
  async #listenSoon(): Promise<void> {
    const { clock, commandTimeoutMs } = this.#settings
    const patience = new AbortController()
    const over = sleep(clock, commandTimeoutMs, patience.signal).catch(() => undefined)
    await Promise.race([this.#startListening(), over])
    patience.abort()
  }

  async close(): Promise<void> {
    this.#closed = true
    clearInterval(this.#looks)
    clearInterval(this.#alive)
    clearTimeout(this.#aliveAfterFailure)
    this.#mailboxes.close()
    this.#outbox.giveUp()
    // A pool that ends may never answer, and the time limits of calls keep the process running.
    for (const failed of this.#unanswered) failed(undefined)
    await Promise.all([this.#settings.ear?.leave(this.#listener), this.#settings.end?.()])
  }

  /** Takes and releases of locks may come by thousands. */
  #inTurn<T>(task: PostgresTask, call: () => Promise<T>): Promise<T> {
    return this.#outbox.send(call, {
      isRelease: task.operation === 'release',
      unsent: () =>
        this.#closed
          ? closedError(task.lock)
          : passing(task, 'none', 'it was not sent, since calls before it have no answer'),
    })
  }

  /** Calls a function in the database, and makes the schema where it is missing. */
  async #call(
    task: PostgresTask,
    name: string,
    call: string,
    options?: ReplyOptions<string>,
  ): Promise<string> {
    const answer = `holdfast.${name}_${PROTOCOL}($1)`
    const expression = name === 'time' ? withUpgradeCheck(answer) : answer
    for (let tries = 1; ; tries++) {
      try {
        const preamble = this.#isSilent ? this.#level + this.#lockLimit : this.#level
        const invocation = { task, expression, argument: call, preamble }
        return await this.#run(task, () => this.#settings.invoke(invocation), options)
      } catch (error) {
        const state = sqlState((error as Error).cause)
        if (state === '40001' && this.#settings.takesSeveral) this.#level = READ_COMMITTED
        if (TRY_AGAIN.test(state) && tries < COLLISIONS) {
          await sleep(this.#settings.clock, tries * systemRandom.fraction())
          continue
        }
        if (!MISSING.test(state) || tries > 1) throw error
        await this.#install()
      }
    }
  }

  async #install(): Promise<void> {
    // Calls for many locks may wait for it: its failure is about none of them.
    const task = { operation: 'install', lock: undefined }
    this.#installing ??= this.#run(task, () =>
      this.#settings.query(this.#lockLimit + postgresSchema(), []),
    )
      .then(() => undefined)
      .finally(() => {
        this.#installing = undefined
      })
    await this.#installing
  }

  /**
   * Sent in front of what may wait for a migration or the like. A pool drops the connection of a
   * call that was given up, while its server waits on: soon it would have no connection left. The
   * server gives up first, since only it knows what was waited for.
   */
  get #lockLimit(): string {
    const { takesSeveral, commandTimeoutMs } = this.#settings
    return takesSeveral ? `SET LOCAL lock_timeout = ${Math.ceil(commandTimeoutMs * 0.75)};` : ''
  }

  /** Runs one statement; rejects with `EngineError` when there is no answer in time. */
  #run<T>(task: PostgresTask, send: () => Promise<T>, options?: ReplyOptions<T>): Promise<T> {
    const { commandTimeoutMs } = this.#settings
    const timeoutMs = Math.min(commandTimeoutMs, options?.timeoutMs ?? commandTimeoutMs)
    const sentAt = responsiveNow(systemClock)
    let delayMs = this.#poolDelay.estimateMs(sentAt)
    // One promise for all of it: every take and release of a lock comes by here.
    const answer = new Promise<T>((resolve, reject) => {
      if (this.#closed) return reject(closedError(task.lock))
      let isOver = false
      const failed = (error: unknown): void => {
        // A connection may break long after its call was given up.
        if (isOver) return
        isOver = true
        timer.cancel()
        this.#unanswered.delete(failed)
        reject(this.#failure(task, error))
      }
      const timedOut = (): void => {
        // A late reply to an earlier statement may have revealed a longer queue.
        const extraMs = this.#poolDelay.estimateMs(responsiveNow(systemClock)) - delayMs
        if (extraMs > 0) {
          delayMs += extraMs
          timer = startTimeout(systemClock, timedOut, extraMs, true)
          return
        }
        this.#isSilent = true
        const problem =
          `there was no answer within ${Math.ceil(timeoutMs + delayMs)} ms: the server is slow or away, or ` +
          'all connections of the client are in use'
        failed(passing(task, 'unknown', problem))
      }
      let timer = statementTimeout(timedOut, timeoutMs + delayMs, sentAt)
      this.#unanswered.add(failed)
      traffic.commands += 1
      send().then((reply) => {
        timer.cancel()
        this.#unanswered.delete(failed)
        this.#isSilent = false
        this.#poolDelay.record(sentAt, responsiveNow(systemClock), timeoutMs)
        if (isOver) options?.onLate?.(reply)
        else resolve(reply)
      }, failed)
    })
    if (isLogging) void logCommand({ engine: 'postgres', ...task }, answer)
    return answer
  }

  #failure(task: PostgresTask, error: unknown): Error {
    if (this.#closed) return closedError(task.lock)
    clearTimeout(this.#aliveAfterFailure)
    this.#aliveAfterFailure = setTimeout(() => {}, ALIVE_MS)
    return error instanceof EngineError ? error : engineError(task, error)
  }

  /** A timer for each wait would cost more than to turn one on and off. */
  #attend(waits: number): void {
    if (waits === 0) this.#alive?.unref()
    else if (this.#alive === undefined) this.#alive = setInterval(() => {}, 60_000)
    else this.#alive.ref()
  }

  /** Looks for grants while this process hears of none. */
  #startLooks(): void {
    if (this.#looks !== undefined || this.#closed) return
    this.#looks = setInterval(() => {
      if (this.#looking) return
      this.#looking = true
      void this.#look().finally(() => {
        this.#looking = false
      })
    }, LOOK_MS)
    this.#looks.unref()
  }

  async #look(): Promise<void> {
    const process = this.#process
    const places = this.#mailboxes.notOnChannel(process === 0 ? undefined : String(process))
    if (places.length === 0) {
      clearInterval(this.#looks)
      this.#looks = undefined
      return
    }
    const call = joined(places.flatMap(({ name, identity }) => [encode(name), identity]))
    const sentAt = this.#settings.clock.now()
    const answer = await this.#call({ operation: 'wait', lock: undefined }, 'look', call).catch(
      () => undefined,
    )
    if (answer === undefined) return
    for (const [index, found] of answer.split(',').entries()) {
      const place = places[index] as (typeof places)[number]
      const [state, fence, leftUs] = found.split(' ')
      if (state === 'held') {
        const deadline = sentAt + Number(leftUs) / 1000
        this.#mailboxes.found(place, { state, fence: Number(fence), deadline })
      } else if (state === 'look') this.#mailboxes.found(place)
    }
  }
}

/** The deadline counts from before the request, so it is safe however late the reply is. */
function held([, , fence, leftUs]: readonly string[], sentAt: number): Held {
  return { state: 'held', fence: Number(fence), deadline: sentAt + Number(leftUs) / 1000 }
}

function renewalReplies(text: string): string[][] {
  return text.split(BETWEEN_PLACES).map((reply) => reply.split(SEPARATOR))
}

function occupant([isTaken, identity = '', about = '']: readonly string[]): {
  occupant?: Occupant
} {
  return isTaken === '1' ? { occupant: { identity, ours: true, about: decode(about) } } : {}
}

/** What `inspect` in the database answers. */
interface Inspected {
  readonly kind: Kind
  readonly capacity: number
  readonly waiting: number
  readonly holders: readonly (Omit<HolderState, 'ours' | 'ttlMs' | 'heldMs'> & {
    readonly ttlUs: number
    readonly heldUs: number
  })[]
  readonly waiters: readonly WaiterState[]
}

function lockState(name: string, { holders, waiters, ...lock }: Inspected): LockState {
  return {
    name,
    ...lock,
    holders: holders.map(({ ttlUs, heldUs, about, ...holder }) => ({
      ...holder,
      ours: true,
      about: decode(about),
      ttlMs: ttlUs / 1000,
      heldMs: heldUs / 1000,
    })),
    waiters: waiters.map((waiter) => ({ ...waiter, about: decode(waiter.about) })),
  }
}
