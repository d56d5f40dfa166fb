import type { Clock, Timer } from '../../core/contract/clock.ts'
import type { ServerClocks } from '../shared/server-clock.ts'
import type { RedisPort, Reply } from './clients/base/port.ts'
import { historyKey } from './keys.ts'
import { number, text } from './replies.ts'
import type { Requests } from './requests.ts'
import { handshake } from './scripts.generated.ts'
import type { RedisSettings } from './settings.ts'

/** How long a server keeps its record after a greeting, besides the longest life of leases. */
const KEEP_MS = 300_000
/** A greeting this old is repeated beside the next call, so that the record stays. */
const REFRESH_MS = KEEP_MS / 3
/** A greeting this old is repeated before the next call: the record may soon be gone. */
const STALE_MS = (KEEP_MS * 2) / 3
/**
 * How long a server that answers is taken for the one that was greeted, before a script compares
 * its history. Only a proxy leads a connection that stays open to another server.
 */
const SURE_MS = 1000
/** Whether a pause is over is asked at intervals that begin with the first and grow to the last. */
const FIRST_ASK_MS = 25
const LAST_ASK_MS = 1000

/** What a greeting told of a server. */
interface Greeted {
  /** Where it keeps its record. */
  readonly key: string
  /** Empty where the server does not tell it: then nothing is known of lost leases. */
  readonly history: string
  readonly run: string
  readonly at: number
  /** By the server's clock; 0 where it is not paused. */
  readonly pausedUntilMs: number
  /** Leases may live for so long before the server has to be told. */
  readonly lifeMs: number
  /** One that stands may live for longer: the server knew of it, and waits to be told again. */
  readonly longestLifeMs: number
  /** When a script was last told the history, to compare it. */
  comparedAt: number
}

/** Where the history of a server that is a replica now ended. */
interface End {
  readonly history: string
  readonly offset: number
}

/** What the engine has to know of its surroundings to greet. */
interface GreetingParts {
  readonly port: RedisPort
  readonly requests: Requests
  readonly times: ServerClocks
  readonly settings: RedisSettings
  /** A pause was over sooner than the places that wait could know. */
  readonly resumed: () => void
}

/**
 * Asks each server, before anything else and after each break, whether it may have lost leases:
 * a promoted replica lacks the last writes, and so does a server that was restarted. Then it is
 * paused, and grants nobody until every lease that may have been lost is over.
 */
export class Greetings {
  readonly #port: RedisPort
  readonly #requests: Requests
  readonly #times: ServerClocks
  readonly #clock: Clock
  readonly #prefix: string
  readonly #resumed: () => void
  readonly #greeted = new Map<string, Greeted>()
  readonly #greeting = new Map<string, Promise<void>>()
  /** What was known last of the server that has this record, and when it was heard last. */
  readonly #before = new Map<string, Greeted & { readonly heardAt: number }>()
  /** Servers whose connection broke while leases there may stand. */
  readonly #forgotten = new Set<string>()
  #end: End | undefined
  readonly #usualLifeMs: number
  /** The longest life that was asked for since the last greeting. */
  #lifeMs: number
  #timer: Timer | undefined
  #closed = false

  constructor({ port, requests, times, settings, resumed }: GreetingParts) {
    this.#port = port
    this.#requests = requests
    this.#times = times
    this.#clock = settings.clock
    this.#prefix = settings.prefix
    this.#usualLifeMs = settings.usualLifeMs
    this.#lifeMs = settings.usualLifeMs
    this.#resumed = resumed
    port.onEnd((server, info) => this.#ended(server, info))
  }

  /** What has to be awaited before a lease of this life is asked for; mostly nothing. */
  due(server: string, lifeMs: number, operation: string, lock?: string): Promise<void> | undefined {
    if (lifeMs > this.#lifeMs) this.#lifeMs = lifeMs
    const greeted = this.#greeted.get(server)
    const again = () => this.#greetFor(lifeMs, server, operation, lock)
    if (greeted === undefined || lifeMs > greeted.lifeMs) return again()
    const ageMs = this.#clock.now() - greeted.at
    if (greeted.pausedUntilMs > 0) return ageMs >= FIRST_ASK_MS ? again() : undefined
    if (ageMs < REFRESH_MS) return undefined
    const greeting = again()
    if (ageMs >= STALE_MS) return greeting
    // The next one says what is wrong.
    greeting.catch(() => {})
    return undefined
  }

  /** A greeting that was under way for others may have told the server of shorter leases. */
  async #greetFor(lifeMs: number, ...greeting: Parameters<Greetings['greet']>): Promise<void> {
    const [server] = greeting
    const told = () => this.#greeted.get(server)?.lifeMs ?? Number.POSITIVE_INFINITY
    do {
      // Another server may have been told meanwhile.
      this.#lifeMs = Math.max(this.#lifeMs, lifeMs)
      await this.greet(...greeting)
    } while (told() < lifeMs)
  }

  /**
   * What a script has to be told of the server, see includes/pause.lua: nothing while it is certain
   * that the history is still the one that was greeted.
   */
  known(server: string, now: number): string | undefined {
    // Slots come to such a node from one that lives.
    if (this.#port.topology === 'cluster' && this.#port.firstSlotOf(server) === undefined) {
      return undefined
    }
    const greeted = this.#greeted.get(server)
    if (greeted === undefined) return '- 0'
    if (greeted.history === '') return undefined
    const isSure =
      greeted.pausedUntilMs === 0 &&
      !this.#port.reconnectsInSilence &&
      now - greeted.comparedAt < SURE_MS
    return isSure ? undefined : `${greeted.history} ${greeted.pausedUntilMs}`
  }

  /** A script that left at `sentAt` found the history that it was told. */
  compared(server: string, sentAt: number): void {
    const greeted = this.#greeted.get(server)
    if (greeted !== undefined) greeted.comparedAt = Math.max(greeted.comparedAt, sentAt)
  }

  /** Whether the server grants nobody a lock for the time being. */
  isPaused(server: string): boolean {
    return (this.#greeted.get(server)?.pausedUntilMs ?? 0) > 0
  }

  /**
   * Rejects with `EngineError` where the server does not answer. One greeting serves all. Its
   * commands may take `patienceMs`, where that is longer than others.
   */
  greet(server: string, operation: string, lock?: string, patienceMs = 0): Promise<void> {
    const known = this.#greeting.get(server)
    if (known !== undefined) return known
    const greeting = this.#greet(server, operation, lock, patienceMs).finally(() => {
      if (this.#greeting.get(server) === greeting) this.#greeting.delete(server)
    })
    this.#greeting.set(server, greeting)
    return greeting
  }

  /**
   * A connection to it broke: there may be another server now. That one is told at once of leases
   * which may stand, and not only with the next renewal, since others may come before that.
   */
  forget(server: string): void {
    const greeted = this.#greeted.get(server)
    this.#greeting.delete(server)
    if (greeted === undefined) return
    this.#greeted.delete(server)
    const heardAt = Math.max(this.#times.of(server).sampledAt, greeted.at)
    this.#before.set(this.#recordOf(server), { ...greeted, heardAt })
    if (heardAt + greeted.longestLifeMs < this.#clock.now()) return
    this.#forgotten.add(server)
    this.#askLater(FIRST_ASK_MS)
  }

  /** A record lies in a slot of its server, and another server may have that now. */
  moved(): void {
    for (const [server, { key }] of this.#greeted) {
      if (key !== this.#recordOf(server)) this.forget(server)
    }
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
  }

  /** On a Cluster, where the server serves the slot of the record. */
  #recordOf(server: string): string {
    return historyKey(this.#prefix, this.#port.keyPrefix, this.#port.firstSlotOf(server))
  }

  async #greet(
    named: string,
    operation: string,
    lock: string | undefined,
    patienceMs: number,
  ): Promise<void> {
    const server = await this.#requests.send(operation, lock, async (port, commandTimeoutMs) => {
      const timeoutMs = Math.max(commandTimeoutMs, patienceMs)
      if (named !== '' || port.topology !== 'cluster') return named
      const [first = ''] = await port.servers({ timeoutMs })
      return lock === undefined ? first : port.serverOf(this.#prefix + lock)
    })
    const key = this.#recordOf(server)
    const lifeMs = this.#lifeMs
    this.#lifeMs = this.#usualLifeMs
    let answered = server
    const sentAt = this.#clock.now()
    const answer = await this.#requests.send(operation, lock, (port, commandTimeoutMs) => {
      const timeoutMs = Math.max(commandTimeoutMs, patienceMs)
      const words = [handshake.source, 1, key, ...this.#memory(server, key, lifeMs)]
      const told = (name: string) => {
        answered = name
      }
      return port.command('eval', words, { timeoutMs, key, server, answered: told })
    })
    const [nowUs, history, run, pausedUntil, life, longestLife] = answer as readonly Reply[]
    this.#times.of(answered).record(sentAt, number(nowUs))
    const wasPaused = (this.#greeted.get(answered)?.pausedUntilMs ?? 0) > 0
    const greeted = {
      key,
      history: text(history),
      run: text(run),
      at: this.#clock.now(),
      pausedUntilMs: number(pausedUntil),
      lifeMs: number(life),
      longestLifeMs: number(longestLife),
      comparedAt: sentAt,
    }
    this.#greeted.set(answered, greeted)
    for (const name of [named, server, answered]) this.#forgotten.delete(name)
    this.#before.set(key, { ...greeted, heardAt: greeted.at })
    if (greeted.pausedUntilMs > 0) {
      if (!wasPaused) this.#askLater(FIRST_ASK_MS)
    } else if (wasPaused) this.#resumed()
  }

  /** What the server is told, as greet.lua names it. */
  #memory(server: string, key: string, lifeMs: number): readonly (string | number)[] {
    const { history: ended = '', offset = 0 } = this.#end ?? {}
    const before = this.#before.get(key)
    const now = this.#clock.now()
    // By then the server would have forgotten it too.
    if (before === undefined || now - before.at > KEEP_MS + before.longestLifeMs) {
      return ['', '', 0, 0, lifeMs, ended, offset, KEEP_MS]
    }
    const heardAt = this.#greeted.has(server) ? this.#times.of(server).sampledAt : before.heardAt
    const leftMs = Math.ceil(Math.max(0, heardAt + before.longestLifeMs - now))
    const { history, run, longestLifeMs: knownLifeMs } = before
    return [history, run, knownLifeMs, leftMs, lifeMs, ended, offset, KEEP_MS]
  }

  /**
   * The server has become a replica, and told this over the connection on which it was greeted: so
   * it has not been restarted since, and what it says of its history is true to the last write.
   */
  #ended(server: string, info: string): void {
    const history = this.#greeted.get(server)?.history
    const field = (name: string) => new RegExp(`^${name}:(\\S+)`, 'm').exec(info)?.[1]
    if (history === undefined || history === '' || field('role') !== 'slave') return
    if (field('master_replid') === history) {
      this.#end = { history, offset: Number(field('master_repl_offset')) }
    } else if (field('master_replid2') === history) {
      // It follows the new primary by now.
      this.#end = { history, offset: Number(field('second_repl_offset')) - 1 }
    } else return
    this.#ask()
  }

  /** Another process may have proved meanwhile that nothing was lost. */
  #askLater(inMs: number): void {
    if (this.#closed) return
    this.#timer?.cancel()
    this.#timer = this.#clock.setTimer(() => {
      this.#ask()
      const isDue = this.#paused.length + this.#forgotten.size > 0
      if (isDue) this.#askLater(Math.min(inMs * 2, LAST_ASK_MS))
    }, inMs)
  }

  #ask(): void {
    // Who needs a lock hears of a failure from its own call.
    for (const server of [...this.#paused, ...this.#forgotten]) {
      this.greet(server, 'connect').catch(() => this.#giveUp(server))
    }
  }

  /** Nobody waits for a server that is gone for longer than its leases lived. */
  #giveUp(server: string): void {
    const before = this.#before.get(this.#recordOf(server))
    const isOver = before === undefined || before.heardAt + before.longestLifeMs < this.#clock.now()
    if (isOver) this.#forgotten.delete(server)
  }

  get #paused(): readonly string[] {
    return [...this.#greeted].flatMap(([server, { pausedUntilMs }]) =>
      pausedUntilMs > 0 ? [server] : [],
    )
  }
}
