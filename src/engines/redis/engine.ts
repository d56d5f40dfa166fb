import type {
  Claim,
  Engine,
  EntryStatus,
  Guarantees,
  ListQuery,
  LockPage,
  LockState,
  NodeList,
  NodeRegistration,
  QueueEntry,
  ReleaseOptions,
  Shape,
  StatusListener,
  Unknown,
  Waiting,
} from '../../core/contract/engine.ts'
import { EngineError, type ReplicaError, ShapeError } from '../../core/contract/errors.ts'
import type { Expectations, Finding } from '../../core/contract/finding.ts'
import { type Exchange, Mailboxes } from '../shared/mailboxes.ts'
import { type ServerClock, ServerClocks } from '../shared/server-clock.ts'
import { renewalTimeoutMs } from '../shared/timeouts.ts'
import { permissionProblem } from './acl-errors.ts'
import { SharedLook } from './batching/polls.ts'
import { renewInGroups } from './batching/renewals.ts'
import type { RedisPort, Reply } from './clients/base/port.ts'
import { slotOfKey } from './clients/base/slots.ts'
import { diagnoseServers } from './diagnosis.ts'
import { passing } from './errors.ts'
import { Greetings } from './handshake.ts'
import { HeldLeases } from './held-leases.ts'
import { listLocks } from './inspection.ts'
import { keysOf, type LockKeys } from './keys.ts'
import { deliver } from './news.ts'
import { enlistAt } from './node-lists.ts'
import { GrantChannels } from './notifications.ts'
import { ReplicaPolicy } from './replicas/policy.ts'
import type { ReplicaWrites } from './replicas/writes.ts'
import { claimed, clockIn, inFull, lockState, number, renewed, shapeOf, text } from './replies.ts'
import { Requests, type ScriptAnswer } from './requests.ts'
import { allOf, recipeOf, type ScriptCall } from './script-calls.ts'
import { inspect } from './scripts.generated.ts'
import type { RedisSettings } from './settings.ts'

/** Most waiters that `inspect` shows. */
const SHOWN = 100

/** How often one call greets servers anew. */
const MOST_GREETINGS = 5

/** How often a process looks for grants that it would not hear of. */
const UNHEARD_LOOK_MS = 250

/** What an identity looks like; the value of another program's key seldom does. */
const IDENTITY = /^[0-9a-f]{32}$/

/**
 * Locks on one Redis or Valkey primary. Every call is one script, so that a step and the grant
 * that follows from it cannot be torn apart.
 */
export class RedisEngine implements Engine {
  readonly name = 'redis'
  readonly guarantees: Guarantees = {
    fence: true,
    fifo: true,
    push: true,
    shared: true,
    kinds: ['mutex', 'semaphore', 'read-write', 'election'],
  }
  readonly #port: RedisPort
  readonly #requests: Requests
  readonly #replicas: ReplicaPolicy
  readonly #settings: RedisSettings
  readonly #times: ServerClocks
  /** Absent where leases that a server lost do not keep others out. */
  readonly #greetings: Greetings | undefined
  /** Absent together with the greetings. */
  readonly #leases: HeldLeases | undefined
  readonly #mailboxes = new Mailboxes()
  /** Whether a grant stands once a message tells of it. */
  readonly #isFinal: boolean
  readonly #grantChannels: GrantChannels
  readonly #sharedLook = new SharedLook((places) => this.renew(places))
  readonly #keys: (name: string) => LockKeys
  #closing: Promise<void> | undefined

  constructor(port: RedisPort, settings: RedisSettings, replicas?: ReplicaWrites) {
    this.#port = port
    this.#settings = settings
    this.#keys = keysOf(settings.prefix, port.keyPrefix)
    this.#requests = new Requests(port, settings.commandTimeoutMs, replicas)
    this.#replicas = new ReplicaPolicy(replicas?.settings)
    this.#times = new ServerClocks(settings.clock)
    this.#isFinal = replicas === undefined
    this.#grantChannels = new GrantChannels(port, settings.clock, {
      message: (text) => deliver(this.#mailboxes, text, this.#isFinal),
      ready: () => this.#mailboxes.wakeAll(),
    })
    if (settings.waitsAfterFailover) {
      const { times, requests } = { times: this.#times, requests: this.#requests }
      const resumed = () => this.#mailboxes.wakeAll()
      this.#leases = new HeldLeases(settings.clock)
      this.#greetings = new Greetings({ port, requests, times, settings, resumed })
    }
    for (const each of [port, replicas]) {
      each?.onBreak((server) => {
        this.#greetings?.forget(server)
        this.#times.forget(server)
      })
    }
    port.onMove(() => {
      this.#greetings?.moved()
      this.#mailboxes.wakeMoved((place) => this.#channel(place))
    })
  }

  /**
   * Learns the server's time; rejects with `EngineError` when there is no server. The first
   * connection may take longer than a command.
   */
  async ping(patienceMs = 0): Promise<void> {
    await this.#learnTime('connect', undefined, patienceMs)
  }

  async #learnTime(operation: string, lock?: string, patienceMs = 0): Promise<void> {
    if (this.#greetings !== undefined) {
      return await this.#greetings.greet('', operation, lock, patienceMs)
    }
    const { clock, prefix } = this.#settings
    const exchange = await this.#requests.send(operation, lock, async (port, commandTimeoutMs) => {
      const timeoutMs = Math.max(commandTimeoutMs, patienceMs)
      const [first = ''] = await port.servers({ timeoutMs })
      const server = lock === undefined ? first : port.serverOf(prefix + lock)
      const sentAt = clock.now()
      const answer = (await port.command('time', [], { timeoutMs, server })) as Reply[]
      return { server, sentAt, answer }
    })
    const [seconds, micros] = exchange.answer
    const serverUs = number(seconds) * 1_000_000 + number(micros)
    this.#times.of(exchange.server).record(exchange.sentAt, serverUs)
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    if (claim.wait) this.#mailboxes.expect(claim)
    try {
      let standing = await this.#acquire(claim)
      if (standing.state === 'waiting' && !this.#isHeard(claim)) {
        claim.queued?.(standing)
        const channel = this.#mailboxes.channelOf(claim) ?? this.#channel(claim)
        if (await this.#grantChannels.listen(channel))
          standing = await this.#lookAgain(claim, standing)
        standing = this.#withLooks(claim, standing)
      }
      if (standing.state === 'held') this.#mailboxes.settled(claim, standing)
      else if (standing.state === 'absent') this.#mailboxes.settled(claim)
      return this.#leases?.note(claim, standing) ?? standing
    } catch (error) {
      // After an unknown outcome a push may still come; the caller will repeat or release.
      if (!(error instanceof EngineError) || error.outcome === 'none') {
        this.#mailboxes.refused(claim)
      }
      throw error
    }
  }

  /**
   * A holder that released before the subscription was up reached no channel of this process, and
   * passed this waiter over: it asks once more.
   */
  async #lookAgain(claim: Claim, joined: Waiting): Promise<EntryStatus> {
    this.#mailboxes.polling(claim)
    const standing =
      (await this.#sharedLook.look(claim)) ??
      (await this.#acquire({ ...claim, ticket: joined.ticket }).catch((error: unknown) => {
        if (!(error instanceof EngineError && error.transient)) throw error
        // It stands in the line all the same, and looks as soon as the server is back.
        return { ...joined, lookMs: 0 }
      }))
    // Only an answer to a claim says who holds the lock.
    return standing.state === 'waiting' ? { ...joined, ...standing } : standing
  }

  /** Without messages, as for a user with no right to channels, only looks serve a waiter. */
  #withLooks<T extends EntryStatus>(place: QueueEntry, standing: T): T {
    if (standing.state !== 'waiting') return standing
    if (this.#grantChannels.hears(this.#channel(place))) return standing
    return { ...standing, lookMs: Math.min(standing.lookMs, UNHEARD_LOOK_MS) }
  }

  /** Whether a message for the place would have come here ever since it stands in the line. */
  #isHeard(claim: Claim): boolean {
    return this.#grantChannels.hears(this.#channel(claim)) && !this.#hasMoved(claim)
  }

  /** Whether the line has a channel for the place on which its server reaches nobody any more. */
  #hasMoved(place: QueueEntry): boolean {
    const channel = this.#mailboxes.channelOf(place)
    return channel !== undefined && channel !== this.#channel(place)
  }

  /** `lostFence` is that of a lease which the server has lost, and is to give back. */
  async #acquire(claim: Claim, lostFence = 0): Promise<EntryStatus> {
    const { commandTimeoutMs, fenceTtlMs: keepMs, clock } = this.#settings
    const keys = this.#keys(claim.name)
    let time = this.#timeOf(claim.name)
    for (let resynced = false, looked = false, greetings = 0; ; ) {
      const due = this.#greetingDue('acquire', [claim])
      if (due !== undefined) {
        await due
        time = this.#timeOf(claim.name)
      }
      if (!time.known) {
        await this.#learnTime('acquire', claim.name)
        time = this.#timeOf(claim.name)
      }
      const sentAt = clock.now()
      const notAfterMs = time.serverMs(commandTimeoutMs, sentAt)
      const channel = this.#channel(claim)
      const asked = this.#replicas.asked(claim)
      const make = (known?: string) =>
        recipeOf(claim.shape).acquire(keys, asked, { keepMs, notAfterMs, channel, known })
      const call = this.#telling(claim.name, sentAt, make, lostFence)
      const answer = await this.#requests.grant('acquire', call, claim.name)
      const { replicas, server } = answer
      const reply = inFull(answer.reply, asked.ttlMs)
      // After a redirection another server has answered: the times in its reply are by its clock.
      time = this.#times.of(server)
      if (this.#isHistoryOver(call, answer, { name: claim.name, sentAt })) {
        await this.#greetAgain('acquire', claim.name, server, greetings)
        greetings += 1
        time = this.#timeOf(claim.name)
      } else if (reply[0] === 'shape') {
        const found = shapeOf(reply[1])
        if (looked) throw new ShapeError(claim.name, claim.shape, found)
        // The name is in use by another kind of lock, and only the scripts of that kind can end its
        // leases that are over: they are asked to, once.
        await this.#leave({ ...claim, shape: found })
        looked = true
      } else if (reply[0] === 'late') {
        // Either the request was late or the server's clock was set; its answer says which.
        time.record(sentAt, number(reply[1]))
        const problem = 'requests reach the server later than commandTimeoutMs'
        if (resynced) throw passing('acquire', claim.name, 'none', problem)
        resynced = true
      } else if (reply[0] === 'held' && this.#replicas.areTooFew(replicas)) {
        // What was held before is held on, as after any renewal that too few have.
        if (lostFence > 0) throw this.#replicas.error('renew', claim.name, replicas, 'unknown')
        throw await this.#giveBack(claim, replicas)
      } else if (reply[0] !== 'again') {
        if (reply[0] === 'waiting') this.#grantChannels.open(channel)
        return this.#standing(claim, reply, { sentAt, time, channel })
      }
    }
  }

  /** What must be awaited before the server of these places is asked for anything. */
  #greetingDue(operation: string, places: readonly QueueEntry[]): Promise<void> | undefined {
    if (this.#greetings === undefined) return undefined
    const { name = '' } = places[0] ?? {}
    let lifeMs = 0
    for (const { ttlMs, lockDelayMs } of places) lifeMs = Math.max(lifeMs, ttlMs + lockDelayMs)
    return this.#greetings.due(this.#serverOf(name), lifeMs, operation, name)
  }

  /**
   * A call of a script that may grant the lock, with what that is to be told of the server, and the
   * fence of a lease that the server may have lost.
   */
  #telling(name: string, now: number, make: (known?: string) => ScriptCall, fence = 0): ScriptCall {
    const greetings = this.#greetings
    if (greetings === undefined) return make()
    const knownOf = (server: string) => {
      const known = greetings.known(server, now)
      return known !== undefined && fence > 0 ? `${known} ${fence}` : known
    }
    const known = knownOf(this.#serverOf(name))
    const call = { ...make(known), known }
    if (this.#port.topology !== 'cluster') return call
    return { ...call, argsFor: (server) => make(knownOf(server)).args }
  }

  /** Whether the server has another history than it was greeted with: then it did nothing. */
  #isHistoryOver(
    { known }: ScriptCall,
    { reply, server }: ScriptAnswer,
    { name, sentAt }: { name: string; sentAt: number },
  ): boolean {
    if (reply[0] === 'history') return true
    if (known !== undefined && server === this.#serverOf(name)) {
      this.#greetings?.compared(server, sentAt)
    }
    return false
  }

  /** A script has done nothing, since the server has another history than it was greeted with. */
  async #greetAgain(operation: string, lock: string, server: string, times: number): Promise<void> {
    if (times === MOST_GREETINGS) {
      const problem = 'commands reach one server after the other, each with other data'
      throw passing(operation, lock, 'none', problem)
    }
    await this.#greetings?.greet(server, operation, lock)
  }

  #standing(
    claim: Claim,
    reply: readonly Reply[],
    { sentAt, time, channel }: { sentAt: number; time: ServerClock; channel: string },
  ): EntryStatus {
    if (reply[0] === 'occupied') throw this.#occupied(claim.name, claim.shape, reply[1])
    const standing = claimed(claim.name, reply, sentAt)
    const serverUs = clockIn(reply)
    time.record(sentAt, serverUs)
    if (standing.state === 'waiting') {
      this.#mailboxes.joined(claim, exchange(claim, sentAt, serverUs), channel)
    }
    return standing
  }

  wait(place: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    const news: Promise<EntryStatus> = this.#mailboxes.next(place, signal)
    const leases = this.#leases
    if (leases === undefined) return news
    return news.then((standing) =>
      standing.state === 'held' ? leases.note(place, standing) : standing,
    )
  }

  renew(
    places: readonly QueueEntry[],
    tell?: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const patienceMs = renewalTimeoutMs(places)
    const renew = (some: readonly QueueEntry[]) => this.#renew(some, patienceMs)
    return renewInGroups(places, (place) => this.#groupOf(place), renew, tell)
  }

  /** Places can be renewed by one request when one script serves them and one slot holds them. */
  #groupOf({ name, shape }: QueueEntry): string {
    const { keyPrefix, topology } = this.#port
    const key = keyPrefix + this.#settings.prefix + name
    const slot = topology === 'cluster' ? slotOfKey(key) : 0
    return `${slot} ${shape.kind === 'mutex'}`
  }

  async #renew(
    places: readonly QueueEntry[],
    patienceMs: number,
    greetings = 0,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const [first] = places
    if (first === undefined) return []
    const due = this.#greetingDue('renew', places)
    if (due !== undefined) await due
    const named = places.map((place) => ({
      keys: this.#keys(place.name),
      place: this.#replicas.asked(place),
    }))
    const { clock, fenceTtlMs: keepMs } = this.#settings
    const sentAt = clock.now()
    const call = this.#telling(first.name, sentAt, (known) =>
      recipeOf(first.shape).renew(named, { keepMs, known }),
    )
    // The failure of a request for many locks is not about the first of them.
    const lock = places.length > 1 ? undefined : first.name
    const answer = await this.#requests.grant('renew', call, lock, patienceMs)
    if (this.#isHistoryOver(call, answer, { name: first.name, sentAt })) {
      await this.#greetAgain('renew', first.name, answer.server, greetings)
      return await this.#renew(places, patienceMs, greetings + 1)
    }
    const [nowUs, ...replies] = answer.reply
    this.#times.of(answer.server).record(sentAt, number(nowUs))
    const standings = places.map((place, index): EntryStatus | Unknown => {
      const reply = (replies[index] ?? []) as readonly Reply[]
      if (reply[0] === 'held' && this.#replicas.areTooFew(answer.replicas)) {
        const error = this.#replicas.error('renew', place.name, answer.replicas, 'unknown')
        return { state: 'unknown', error }
      }
      if (reply[0] === 'unknown') {
        const problem = permissionProblem(text(reply[1]), call.script, [
          this.#keys(place.name).lock,
        ])
        return { state: 'unknown', error: passing('renew', place.name, 'unknown', problem) }
      }
      if (reply[0] === 'waiting')
        this.#mailboxes.joined(place, exchange(place, sentAt, number(nowUs)))
      const standing = renewed(place.name, reply, sentAt)
      // A release would not reach this process: the waiter joins once more, where it stands.
      if (standing.state === 'waiting' && this.#hasMoved(place)) return { state: 'absent' }
      // A place that the line lost comes back, and goes on listening.
      if (standing.state === 'held') this.#mailboxes.settled(place, standing)
      return this.#withLooks(place, standing)
    })
    return this.#leases === undefined ? standings : await this.#givenBack(places, standings)
  }

  /** Leases that a server has lost it gives back, as long as nobody else can have been let in. */
  async #givenBack(
    places: readonly QueueEntry[],
    standings: readonly (EntryStatus | Unknown)[],
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    return await Promise.all(
      standings.map(async (standing, index): Promise<EntryStatus | Unknown> => {
        const place = places[index]
        if (place === undefined || standing.state === 'unknown') return standing
        const fence = this.#leases?.fenceOf(place) ?? 0
        if (standing.state === 'held' || fence === 0 || !this.#isPaused(place)) {
          return this.#leases?.note(place, standing) ?? standing
        }
        try {
          const back = await this.#acquire({ ...place, wait: false }, fence)
          if (back.state !== 'held') return standing
          // A semaphore has drawn another fence, and asks for that one should it be lost again.
          this.#leases?.note(place, back)
          return { ...back, fence }
        } catch (error) {
          if (error instanceof EngineError) return { state: 'unknown', error }
          throw error
        }
      }),
    )
  }

  #isPaused({ name }: QueueEntry): boolean {
    return this.#greetings?.isPaused(this.#serverOf(name)) === true
  }

  /** Ends a grant that never was a lease, its minimum hold too; says whether that succeeded. */
  async #giveBack(place: QueueEntry, confirmed: number): Promise<ReplicaError> {
    const outcome = await this.release(place, { force: true }).then(
      () => 'none' as const,
      () => 'unknown' as const,
    )
    return this.#replicas.error('acquire', place.name, confirmed, outcome)
  }

  release(place: QueueEntry, { force = false }: ReleaseOptions = {}): Promise<boolean> {
    this.#mailboxes.left(place)
    // Another program's key holds what it likes, and goes only by force.
    if (!force && !IDENTITY.test(place.identity)) return Promise.resolve(false)
    if (this.#leases === undefined) return this.#leave(place, force)
    return this.#leases.giveBack(place, (fence) => this.#leave(place, force, fence))
  }

  /** `fence` is that of a lease which the server may have lost. */
  async #leave(place: QueueEntry, force = false, fence = 0, greetings = 0): Promise<boolean> {
    const due = this.#greetingDue('release', [place])
    if (due !== undefined) await due
    const channel = this.#mailboxes.expected === 0 ? undefined : this.#channel(place)
    const { clock, fenceTtlMs: keepMs } = this.#settings
    const sentAt = clock.now()
    const make = (known?: string) =>
      recipeOf(place.shape).release(this.#keys(place.name), place, {
        keepMs,
        force,
        channel,
        known,
      })
    const call = this.#telling(place.name, sentAt, make, fence)
    try {
      const answer = await this.#requests.run('release', call, place.name)
      const { reply, server } = answer
      if (this.#isHistoryOver(call, answer, { name: place.name, sentAt })) {
        await this.#greetAgain('release', place.name, server, greetings)
        return await this.#leave(place, force, fence, greetings + 1)
      }
      if (reply.length > 1) this.#times.of(server).record(sentAt, number(reply[1]))
      if (reply.length > 2) deliver(this.#mailboxes, text(reply[2]), this.#isFinal)
      return reply[0] === 1
    } catch (error) {
      // The answer that is lost may have told of a grant.
      if (channel !== undefined) this.#mailboxes.wakeLock(place.name)
      throw error
    }
  }

  async inspect(name: string): Promise<LockState | null> {
    const call = { script: inspect, keys: allOf(this.#keys(name)), args: [SHOWN] }
    const { reply } = await this.#requests.run('inspect', call, name)
    if (reply[0] === 'free') return null
    if (reply[0] === 'occupied') {
      throw this.#occupied(name, { kind: 'mutex', capacity: 1 }, reply[1])
    }
    return lockState(name, reply)
  }

  async list(query: ListQuery): Promise<LockPage> {
    const { prefix } = this.#settings
    return await this.#requests.send('list', undefined, (port, timeoutMs) =>
      listLocks(port, { prefix, timeoutMs }, query),
    )
  }

  fenceMicros(): number | undefined {
    return this.#times.latestUs
  }

  /** The run of the server: another database or prefix of it fails with it. */
  async origin(): Promise<string | undefined> {
    const info = await this.#requests.send('connect', undefined, (port, timeoutMs) =>
      port.command('info', ['server'], { timeoutMs }),
    )
    if (this.#times.latestUs === undefined) await this.#learnTime('connect')
    return /^run_id:(\w+)/m.exec(text(info))?.[1]
  }

  async enlist(entry: NodeList): Promise<NodeRegistration> {
    return await enlistAt(this.#requests, this.#settings.prefix, entry)
  }

  async diagnose(expected: Expectations): Promise<readonly Finding[]> {
    const parts = { ...this.#settings, port: this.#port, replicas: this.#requests.replicas }
    return await this.#requests.send('diagnose', undefined, () => diagnoseServers(parts, expected))
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    this.#greetings?.close()
    this.#mailboxes.close()
    await this.#grantChannels.close()
    await this.#requests.close()
  }

  /** The clock of the server that serves the lock now. */
  #timeOf(lock: string): ServerClock {
    return this.#times.of(this.#serverOf(lock))
  }

  #serverOf(lock: string): string {
    return this.#port.serverOf(this.#settings.prefix + lock)
  }

  #channel({ name }: Pick<QueueEntry, 'name'>): string {
    const { channel, prefix } = this.#settings
    return this.#port.channelFor(channel, prefix + name)
  }

  #occupied(name: string, wanted: Shape, type: Reply | undefined): ShapeError {
    const key = this.#port.keyPrefix + this.#settings.prefix + name
    return new ShapeError(name, wanted, null, ` (key ${JSON.stringify(key)}, a ${text(type)})`)
  }
}

/** What the line heard of a place that waits, by a request that was answered at `serverUs`. */
function exchange({ waitTtlMs }: QueueEntry, sentAt: number, serverUs: number): Exchange {
  return { sentAt, aliveUntil: Math.floor(serverUs / 1000) + waitTtlMs }
}
