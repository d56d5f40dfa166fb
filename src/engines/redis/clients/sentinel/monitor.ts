import { type PortOptions, RedisFailure } from '../base/port.ts'
import { limit } from '../connection/io-timeout.ts'
import { Subscriptions } from '../connection/subscriptions.ts'
import { ask, type Connection, type Dial, type Watcher } from '../protocol/connection.ts'
import { failureOf, NotSent } from '../protocol/failure.ts'
import { ErrorReply } from '../protocol/reply-reader.ts'
import type { Find, ServerTarget } from '../protocol/wire.ts'
import { type AnswerPatience, soonAnswers } from './collect-replies.ts'
import {
  addressName,
  believed,
  readDetails,
  type SentinelVerdict,
  type SentinelWord,
} from './reports.ts'

const CHANNEL = '+switch-master'

/** Sentinels tell one another of a failover every 2 s; one that is busy takes longer. */
const BEHIND_MS = 10_000

/** Somebody waits for a connection. A single Sentinel that is quick may be behind. */
const HASTE: AnswerPatience = { forFewMs: 50, mostMs: 250 }
/** Nobody waits, and a connection that is left for no reason costs its holders their leases. */
const CARE: AnswerPatience = { forFewMs: 1000, mostMs: 1000 }

/** What is needed of a client library to hear its Sentinels. */
export interface SentinelProfile<Sentinel> {
  /** What the Sentinels call the primary. */
  readonly name: string
  readonly sentinels: readonly Sentinel[]
  /** A connection to one of the Sentinels. */
  dial(sentinel: Sentinel): Dial
}

/** A connection to the primary, as it was when the connection was made. */
interface GuardedConnection {
  readonly watcher: Watcher
  readonly server: SentinelVerdict
  readonly foundAt: number
}

/**
 * Hears of every Sentinel when the primary changes. A connection to another server is then lost at
 * once, and not only when that server dies or follows: it may come back as a second primary. Each
 * Sentinel learns of a failover at a time of its own, so each is asked and listened to, and a
 * server that one of them has left is not gone back to because another does not know yet.
 */
export class SwitchNews<Sentinel> {
  readonly #options: PortOptions
  readonly #profile: SentinelProfile<Sentinel>
  readonly #guarded = new Set<GuardedConnection>()
  /** When Sentinels left a server. */
  readonly #left = new Map<string, number>()
  readonly #asking = new Set<Connection>()
  #finding: Promise<SentinelVerdict> | undefined
  /** The address that last led to no primary. */
  #failed: string | undefined
  #mayAskDetails = true
  #listening: Subscriptions[] = []
  #closed = false

  constructor(options: PortOptions, profile: SentinelProfile<Sentinel>) {
    this.#options = options
    this.#profile = profile
  }

  /**
   * Finds the primary for each connection, whose watcher is told when the Sentinels have another
   * one. `at` gets the address as the Sentinels know it, `host:port`. Rejects when no Sentinel
   * names one that none of them has left.
   */
  find(at: (primary: string) => ServerTarget): Find {
    return async (watcher) => {
      // The commands and the messages get their connections at about the same time.
      this.#finding ??= this.#primary().finally(() => {
        this.#finding = undefined
      })
      const server = await this.#finding
      // Nothing is waited for from here on: a change must not come in between.
      const target = at(server.primary)
      const guarded = { watcher, server, foundAt: this.#options.clock.now() }
      this.#guarded.add(guarded)
      return { ...target, isPrimary: true, left: () => this.#givenUp(guarded) }
    }
  }

  close(): void {
    this.#closed = true
    for (const each of this.#listening) each.close()
    for (const each of this.#asking) each.destroy()
  }

  /**
   * Where the Sentinels disagree and none is known to be behind, the next connection tries another
   * address. One that stood for longer had reached a primary, and one beside it does so now.
   */
  #givenUp(guarded: GuardedConnection): void {
    this.#guarded.delete(guarded)
    const { clock, connectTimeoutMs } = this.#options
    const { primary } = guarded.server
    if (clock.now() - guarded.foundAt > connectTimeoutMs) return
    if ([...this.#guarded].some(({ server }) => server.primary === primary)) return
    this.#failed = primary
  }

  async #primary(): Promise<SentinelVerdict> {
    try {
      return await this.#decide(HASTE, (sentinel, word) => void this.#review(sentinel, word))
    } catch (error) {
      const { kind, message, cause } = failureOf(error, false)
      throw new RedisFailure(kind, false, `no Sentinel names the primary: ${message}`, cause)
    } finally {
      // Not before: its connections would keep the first caller waiting.
      this.#listen()
    }
  }

  /** Asks all Sentinels, and those that disagree also for what tells who is behind. */
  async #decide(
    patience: AnswerPatience,
    tooLate: (sentinel: Sentinel, word: SentinelWord) => void,
    heard: Iterable<[Sentinel, SentinelWord]> = [],
  ): Promise<SentinelVerdict> {
    const { sentinels } = this.#profile
    const nobody = new NotSent('none is known')
    const asked = (each: Sentinel) => this.#ask(each)
    const told = await soonAnswers(this.#options.clock, sentinels, asked, tooLate, nobody, patience)
    const all = new Map([...heard, ...told])
    let words = [...all.values()]
    if (new Set(words.map(({ primary }) => primary)).size > 1) {
      words = await this.#details([...all.keys()])
    } else {
      this.#failed = undefined
    }
    // Meanwhile a Sentinel may have left one of them.
    const verdict = believed(
      words.filter(({ primary }) => !this.#isLeft(primary)),
      this.#failed,
    )
    if (verdict === undefined) throw new NotSent('they have another one now')
    const now = this.#options.clock.now()
    for (const primary of verdict.outdated) this.#left.set(primary, now)
    return verdict
  }

  /** These have just answered, so each is waited for: the one that knows may be the slowest. */
  async #details(sentinels: readonly Sentinel[]): Promise<SentinelWord[]> {
    const asked = sentinels.map((each) => this.#ask(each, this.#mayAskDetails))
    const answers = await Promise.allSettled(asked)
    return answers.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
  }

  #listen(): void {
    if (this.#closed || this.#listening.length > 0) return
    this.#listening = this.#profile.sentinels.map((sentinel) => {
      const subscriptions = new Subscriptions(this.#options, this.#profile.dial(sentinel))
      subscriptions.add(CHANNEL, {
        message: (text) => this.#heard(text, sentinel),
        ready: () => void this.#catchUp(sentinel),
        broken: () => {},
      })
      return subscriptions
    })
  }

  /** `<name> <old host> <old port> <new host> <new port>` */
  #heard(text: string, sentinel: Sentinel): void {
    const [name, oldHost = '', oldPort = '', host = '', port = ''] = text.split(' ')
    if (name !== this.#profile.name) return
    const old = addressName(oldHost, oldPort)
    const primary = addressName(host, port)
    this.#left.set(old, this.#options.clock.now())
    this.#left.delete(primary)
    for (const guarded of this.#guarded) {
      const { names } = guarded.server
      if (names.has(old) && !names.has(primary)) this.#leave(guarded, primary)
    }
    void this.#review(sentinel, { primary })
  }

  /** What a Sentinel said before it was listened to was missed. */
  async #catchUp(sentinel: Sentinel): Promise<void> {
    try {
      await this.#review(sentinel, await this.#ask(sentinel))
    } catch {
      // It is asked again when it is listened to again.
    }
  }

  /**
   * A Sentinel names a primary. Where connections are at another server, either it is behind or
   * they are, or it only spells the address in another way: the others are asked.
   */
  async #review(sentinel: Sentinel, word: SentinelWord): Promise<void> {
    // A connection whose server is being decided on without this word is to hear of it.
    await this.#finding?.catch(() => {})
    const isKnown = ({ server }: GuardedConnection) => server.names.has(word.primary)
    if ([...this.#guarded].every(isKnown)) return
    try {
      const { primary, names, others } = await this.#decide(CARE, () => {}, [[sentinel, word]])
      for (const guarded of this.#guarded) {
        const { server } = guarded
        if (names.has(server.primary) || server.names.has(primary)) continue
        // Those who name it may be the first to answer again, and would lead back to it.
        if (others.has(server.primary)) this.#left.set(server.primary, this.#options.clock.now())
        this.#leave(guarded, primary)
      }
    } catch {
      // Nobody names another one any more.
    }
  }

  #leave(guarded: GuardedConnection, primary: string): void {
    this.#guarded.delete(guarded)
    guarded.watcher.lost(new Error(`the Sentinels have made ${primary} the primary`))
  }

  /** Rejects with what went wrong, and where the Sentinel is behind the others. */
  async #ask(sentinel: Sentinel, withDetails = false): Promise<SentinelWord> {
    if (this.#closed) throw new NotSent('the connection was closed by close()')
    const { name } = this.#profile
    const connection = this.#profile.dial(sentinel)({ lost() {}, message() {} })
    const { clock, connectTimeoutMs } = this.#options
    const timer = limit(clock, () => connection.destroy(), connectTimeoutMs)
    this.#asking.add(connection)
    try {
      await connection.open()
      const reply = await ask(connection, 'sentinel', ['get-master-addr-by-name', name])
      if (!Array.isArray(reply)) throw new NotSent(`it knows none named ${name}`)
      const primary = addressName(String(reply[0]), String(reply[1]))
      if (this.#isLeft(primary))
        throw new NotSent(`it still names ${primary}, which another has left`)
      return withDetails ? await this.#detailed(connection, primary) : { primary }
    } finally {
      timer.cancel()
      this.#asking.delete(connection)
      connection.destroy()
    }
  }

  async #detailed(connection: Connection, primary: string): Promise<SentinelWord> {
    try {
      return readDetails(primary, await ask(connection, 'sentinel', ['master', this.#profile.name]))
    } catch (error) {
      if (!(error instanceof ErrorReply)) throw error
      // A user whose rights were written for earlier versions may not. One refusal is enough: each
      // stands in the Sentinel's log.
      if (failureOf(error, true).kind === 'permission') this.#mayAskDetails = false
      return { primary }
    }
  }

  /** For a while only: it may be the primary again, and that news lost. */
  #isLeft(address: string): boolean {
    const leftAt = this.#left.get(address)
    return leftAt !== undefined && this.#options.clock.now() - leftAt < BEHIND_MS
  }
}
