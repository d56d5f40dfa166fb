import type { Timer } from '../../../../../core/contract/clock.ts'
import { loadPackage } from '../../../../../system/packages.ts'
import { queueMicrotask } from '../../../../../system/timers.ts'
import type { Address, PortOptions, RedisPort } from '../../base/port.ts'
import { ClusterPort } from '../../cluster/transport.ts'
import { limit } from '../../connection/io-timeout.ts'
import { ClientPort } from '../../connection/server-transport.ts'
import { passwordOf } from '../../protocol/access.ts'
import { addressesOf, includesAny } from '../../protocol/address-lookup.ts'
import type { Command, Connection, Dial, Watcher } from '../../protocol/connection.ts'
import { NotSent } from '../../protocol/failure.ts'
import { readHello } from '../../protocol/hello.ts'
import { replyOf } from './reply.ts'

/** What is needed of a `GlideClient` or `GlideClusterClient` of Valkey GLIDE 2.3 or newer. */
export interface GlideLikeClient {
  customCommand(...args: never[]): unknown
  close(...args: never[]): unknown
}

interface Config {
  readonly addresses: readonly { readonly host: string; readonly port?: number }[]
  readonly credentials?: { readonly username?: string; readonly password?: string } | undefined
  readonly databaseId?: number | undefined
  readonly advancedConfiguration?: object
}

interface Glide {
  customCommand(args: readonly string[], options?: object): Promise<unknown>
  exec(batch: Batch, raiseOnError: boolean): Promise<unknown[] | null>
  subscribe(channels: Set<string>, timeoutMs: number): Promise<void>
  ssubscribe(channels: Set<string>, timeoutMs: number): Promise<void>
  unsubscribeLazy(channels: Set<string> | null): Promise<void>
  sunsubscribeLazy(channels: Set<string> | null): Promise<void>
  close(): void
}

interface Batch {
  customCommand(args: readonly string[]): Batch
}

interface Factory {
  createClient(config: Config): Promise<Glide>
}

interface Library {
  readonly GlideClient: Factory
  readonly Batch: new (isAtomic: boolean) => Batch
}

/**
 * The library reconnects without a word, and a waiter that was to be told meanwhile has lost its
 * place in the line. It takes that again within a second, a new connection included.
 */
const BEAT_MS = 500
const MOST_SILENCE_MS = 5000
/** How soon it subscribes again where it has lost that; 3 s by its own default. */
const RESUBSCRIBE_MS = 250
/** How long it may take to end what a client is subscribed to before it is closed. */
const LEAVE_MS = 500
const LONGEST_MS = 2_147_483_647

/**
 * A port on connections of its own, made from the configuration that the user's client was made
 * from. The client itself is neither used nor changed.
 */
export function glidePort(client: GlideLikeClient, options: PortOptions): RedisPort {
  refuseAddress(options)
  configOf(client)
  const config = async (): Promise<Config> => await withAccess(configOf(client), options)
  const { constructor } = client
  const own = constructor as unknown as Factory
  if (!('ssubscribe' in client)) {
    // Its own class is at hand also where a bundler has renamed the library.
    const find = () => ({ Client: own, ...loadBatch() })
    const dial: Dial = (watcher) => new GlideConnection(watcher, options, config, find, 'subscribe')
    return new ClientPort(
      {
        client: 'valkey-glide',
        topology: 'single',
        keyPrefix: '',
        reconnectsInSilence: true,
        dialCommands: dial,
        dialSubscriptions: dial,
      },
      options,
    )
  }
  // A client for one node: the Cluster client hides which of them is down.
  const single = () => {
    const { GlideClient, Batch } = loadLibrary()
    return { Client: GlideClient, Batch }
  }
  return new ClusterPort(
    {
      client: 'valkey-glide',
      keyPrefix: '',
      reconnectsInSilence: true,
      seeds: () => configOf(client).addresses.map(({ host, port = 6379 }) => ({ host, port })),
      translate: (address) => address,
      dial: (node: Address) => (watcher) => {
        const own = async (): Promise<Config> => ({ ...(await config()), addresses: [node] })
        return new GlideConnection(watcher, options, own, single)
      },
      // A client for one node sends no SSUBSCRIBE.
      dialSubscriptions: (watcher) =>
        new GlideConnection(watcher, options, config, () => ({ Client: own }), 'ssubscribe'),
    },
    options,
  )
}

function refuseAddress({ access }: PortOptions): void {
  if (access?.address === undefined) return
  throw new TypeError(
    'The option address is not for a client of Valkey GLIDE, which makes its connections itself. ' +
      'Give the GLIDE client an addressResolver instead.',
  )
}

/** What the user said about all connections wins over the client's configuration. */
async function withAccess(config: Config, { access = {} }: PortOptions): Promise<Config> {
  const { username, database } = access
  const password = await passwordOf(access)
  const credentials =
    username === undefined && password === undefined
      ? config.credentials
      : {
          ...config.credentials,
          ...(username === undefined ? {} : { username }),
          ...(password === undefined ? {} : { password }),
        }
  return { ...config, credentials, databaseId: database ?? config.databaseId }
}

function loadBatch(): Partial<Pick<Library, 'Batch'>> {
  try {
    return { Batch: loadLibrary().Batch }
  } catch {
    return {}
  }
}

function configOf(client: GlideLikeClient): Config {
  const { config } = client as { config?: Partial<Config> }
  if (!Array.isArray(config?.addresses)) {
    throw new TypeError(
      'redis() was given a client of Valkey GLIDE whose configuration cannot be read, so no ' +
        'connection like it can be made. Use @valkey/valkey-glide 2.3 or newer.',
    )
  }
  if (!('subscribe' in client)) {
    throw new TypeError(
      'redis() was given a client of Valkey GLIDE that cannot subscribe once it is made. Use ' +
        '@valkey/valkey-glide 2.3 or newer.',
    )
  }
  return config as Config
}

function loadLibrary(): Library {
  return loadPackage('@valkey/valkey-glide') as Library
}

/** A command that somebody waits for. */
interface GlideCommand {
  readonly words: readonly string[]
  readonly resolve: (reply: unknown) => void
  readonly reject: (error: unknown) => void
}

/** What the connection is made with; `Batch` only where commands may have to go together. */
interface GlideClasses {
  readonly Client: Factory
  readonly Batch?: Library['Batch']
}

class GlideConnection implements Connection {
  readonly #watcher: Watcher
  readonly #options: PortOptions
  readonly #config: () => Promise<Config>
  readonly #find: () => GlideClasses
  readonly #verb: 'subscribe' | 'ssubscribe' | undefined
  readonly #channels = new Set<string>()
  /** What the server calls the connection, by the channel whose node was asked. */
  readonly #ids = new Map<string, unknown>()
  #turn: GlideCommand[] = []
  #means: GlideClasses | undefined
  #client: Glide | undefined
  /** Where the library connects to, and where the names of that led when it did. */
  #places: Config['addresses'] = []
  #ledTo: Promise<readonly string[]> = Promise.resolve([])
  #beat: Timer | undefined
  #silence: Timer | undefined
  #destroyed = false
  awaits: string | undefined

  constructor(
    watcher: Watcher,
    options: PortOptions,
    config: () => Promise<Config>,
    find: () => GlideClasses,
    verb?: 'subscribe' | 'ssubscribe',
  ) {
    this.#watcher = watcher
    this.#options = options
    this.#config = config
    this.#find = find
    this.#verb = verb
  }

  async open(): Promise<void> {
    this.#means = this.#find()
    this.awaits = 'the credentials for it were asked for and have not come'
    const config = await this.#config()
    this.awaits = undefined
    this.#places = config.addresses
    this.#ledTo = allAddressesOf(config.addresses)
    let client: Glide
    try {
      client = await this.#means.Client.createClient(this.#safeConfig(config))
    } catch (error) {
      throw hinted(refusalOf(error))
    }
    if (this.#destroyed) {
      client.close()
      throw new NotSent('the connection was given up')
    }
    this.#client = client
    if (this.#verb !== 'ssubscribe') await this.#compare('')
    this.#beatLater()
  }

  send(command: Command): void {
    this.#run(command).then(
      (reply) => command.answered(replyOf(reply)),
      (error: unknown) => command.refused(error),
    )
  }

  async #run({ name, args, asking }: Command): Promise<unknown> {
    const client = this.#client
    if (!client) throw new NotSent('the connection is not open')
    const words = [name, ...args.map(String)]
    try {
      if (asking) return await this.#ask(client, words)
      return plain(await this.#sendTogether(client, words))
    } catch (error) {
      throw this.#failureOf(error)
    }
  }

  /** Commands of one turn of the event loop go out one after the other, or as one pipeline. */
  #sendTogether(client: Glide, words: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.#turn.push({ words, resolve, reject }) > 1) return
      queueMicrotask(() => {
        const turn = this.#turn
        this.#turn = []
        // The library may reconnect between two commands, and WAIT speaks of its own connection.
        if (turn.some((each) => each.words[0] === 'wait')) void this.#pipeline(client, turn)
        else
          for (const each of turn) client.customCommand(each.words).then(each.resolve, each.reject)
      })
    })
  }

  async #pipeline(client: Glide, turn: readonly GlideCommand[]): Promise<void> {
    try {
      const batch = this.#newBatch()
      for (const { words } of turn) batch.customCommand(words)
      const replies = (await client.exec(batch, false)) ?? []
      for (const [at, { resolve, reject }] of turn.entries()) {
        const reply = replies[at]
        if (reply instanceof Error) reject(reply)
        else resolve(reply)
      }
    } catch (error) {
      for (const { reject } of turn) reject(error)
    }
  }

  #newBatch(): Batch {
    const { Batch } = this.#means ?? {}
    if (!Batch) throw new NotSent('@valkey/valkey-glide cannot be imported by this name')
    return new Batch(false)
  }

  async subscribe(channel: string): Promise<unknown> {
    const client = this.#client
    if (!client) throw new NotSent('the connection is not open')
    const { connectTimeoutMs } = this.#options
    try {
      // Before it is confirmed: who leaves meanwhile has to end it too.
      this.#channels.add(channel)
      if (this.#verb === 'ssubscribe') await client.ssubscribe(new Set([channel]), connectTimeoutMs)
      else await client.subscribe(new Set([channel]), connectTimeoutMs)
      if (this.#verb === 'ssubscribe') await this.#compare(channel)
    } catch (error) {
      throw this.#failureOf(error)
    }
    return undefined
  }

  async unsubscribe(channel: string): Promise<void> {
    const gone = new Set([channel])
    this.#channels.delete(channel)
    this.#ids.delete(channel)
    if (this.#verb === 'ssubscribe') await this.#client?.sunsubscribeLazy(gone)
    else await this.#client?.unsubscribeLazy(gone)
  }

  async leadsElsewhere(): Promise<boolean> {
    const [before, now] = await Promise.all([this.#ledTo, allAddressesOf(this.#places)])
    return before.length > 0 && now.length > 0 && !includesAny(now, before)
  }

  destroy(): void {
    this.#destroyed = true
    this.#beat?.cancel()
    this.#silence?.cancel()
    if (this.#client !== undefined) void this.#leave(this.#client)
  }

  /**
   * The library keeps the connection of a closed client for three seconds. A server that counted it
   * among those who listen would grant a lock to a waiter that hears nothing. RESET ends all that a
   * connection is subscribed to, also what is still on its way there, and needs no right. The
   * library subscribes again to whatever it is still to listen to, so it is told first that there
   * is nothing.
   */
  async #leave(client: Glide): Promise<void> {
    const asked = this.#verb === 'ssubscribe' ? [...this.#channels] : ['']
    let timer: Timer | undefined
    try {
      if (this.#channels.size === 0) return
      const silence = new Promise<void>((resolve) => {
        timer = this.#options.clock.setTimer(resolve, LEAVE_MS)
      })
      const reset = async (): Promise<void> => {
        if (this.#verb === 'ssubscribe') await client.sunsubscribeLazy(null)
        else await client.unsubscribeLazy(null)
        await Promise.all(asked.map((channel) => client.customCommand(['reset'], routeTo(channel))))
      }
      await Promise.race([reset(), silence])
    } catch {
      // The connection is dead, and the server sees that by itself.
    } finally {
      timer?.cancel()
      client.close()
    }
  }

  /** ASKING counts only for what is right behind it, which a pipeline makes certain. */
  async #ask(client: Glide, words: readonly string[]): Promise<unknown> {
    const batch = this.#newBatch().customCommand(['asking']).customCommand(words)
    const replies = await client.exec(batch, true)
    return plain(replies?.[1])
  }

  /** The time limits of Holdfast are the only ones, and nothing is read but from the primary. */
  #safeConfig(config: Config): Config {
    const { connectTimeoutMs } = this.#options
    const subscriptions = {
      channelsAndPatterns: {},
      callback: ({ channel, message }: { channel: unknown; message: unknown }) =>
        this.#watcher.message(String(channel), String(message)),
      context: undefined,
    }
    const changes = {
      requestTimeout: LONGEST_MS,
      inflightRequestsLimit: LONGEST_MS,
      readFrom: 'primary',
      readOnly: false,
      lazyConnect: false,
      // The newer protocol, which the library needs in order to listen.
      protocol: undefined,
      defaultDecoder: undefined,
      clientSideCache: undefined,
      // It would refuse renewals for a while because other commands failed.
      clientCircuitBreaker: undefined,
      compression: undefined,
      pubsubSubscriptions: this.#verb === undefined ? undefined : subscriptions,
      advancedConfiguration: {
        ...config.advancedConfiguration,
        connectionTimeout: connectTimeoutMs,
        pubsubReconciliationIntervalMs: RESUBSCRIBE_MS,
      },
    }
    return { ...config, ...changes }
  }

  #beatLater(): void {
    if (this.#destroyed) return
    this.#beat = this.#options.clock.setTimer(() => {
      const asked = this.#verb === 'ssubscribe' ? [...this.#channels] : ['']
      // While it reconnects, it answers nothing.
      this.#silence = limit(
        this.#options.clock,
        () => this.#watcher.lost(new Error(`no sign of life for ${MOST_SILENCE_MS} ms`)),
        MOST_SILENCE_MS,
      )
      Promise.all(asked.map((channel) => this.#compare(channel))).then(
        () => {
          this.#silence?.cancel()
          this.#beatLater()
        },
        (error: unknown) => this.#watcher.lost(error),
      )
    }, BEAT_MS)
  }

  /**
   * The library may have reconnected: then the server knows the connection by another id. And it
   * stays with a node of a Cluster that has become a replica, which drops all who listen there.
   */
  async #compare(channel: string): Promise<void> {
    const route = routeTo(channel)
    let id: unknown
    try {
      if (channel === '') id = await this.#client?.customCommand(['client', 'id'])
      else {
        const told = readHello(plain(await this.#client?.customCommand(['hello'], route)))
        if (told.isReplica) this.#watcher.lost(new Error('the server is a replica now'))
        id = told.id
      }
    } catch (error) {
      // A user without the right to ask for the number does without it.
      if (replyErrorOf(error)) return
      throw error
    }
    const known = this.#ids.get(channel)
    this.#ids.set(channel, id)
    if (known !== undefined && known !== id) this.#watcher.lost(new Error('the connection was cut'))
  }

  #failureOf(error: unknown): unknown {
    const said = replyErrorOf(error)
    if (said) return said
    if (!(error instanceof NotSent)) this.#watcher.lost(error)
    return error
  }
}

/** To the node that serves a channel; on one server there is nothing to choose. */
function routeTo(channel: string): object | undefined {
  return channel === '' ? undefined : { route: { type: 'primarySlotKey', key: channel } }
}

async function allAddressesOf(places: Config['addresses']): Promise<readonly string[]> {
  return (await Promise.all(places.map(({ host }) => addressesOf({ host })))).flat()
}

/** An answer of the server that says no. */
class ReplyError extends Error {
  override readonly name = 'ReplyError'
}

/** Names that the library gives to the first word of an answer. */
const CODES: ReadonlyMap<string, string> = new Map([
  ['ResponseError', 'ERR'],
  ['NoScriptError', 'NOSCRIPT'],
  ['BusyLoadingError', 'LOADING'],
  ['ExecAbortError', 'EXECABORT'],
  ['PermissionDenied', 'NOPERM'],
  ['ReadOnly', 'READONLY'],
  ['MasterDown', 'MASTERDOWN'],
  ['ClusterDown', 'CLUSTERDOWN'],
  ['TryAgain', 'TRYAGAIN'],
  ['CrossSlot', 'CROSSSLOT'],
  ['Moved', 'MOVED'],
  ['Ask', 'ASK'],
])

/** An answer whose first word the library renamed, or left as it was. */
const RENAMED = /^An error was signalled by the server: - ([A-Za-z]+): ?([^]*)$/
const LEFT = /^([A-Z]{2,}): ?([^]*)$/

/** What the server said, in its own words; `undefined` when it did not say anything. */
function serverText(message: string): string | undefined {
  const [, word, text] = RENAMED.exec(message) ?? LEFT.exec(message) ?? []
  if (word === undefined) return undefined
  return `${CODES.get(word) ?? word.toUpperCase()} ${text}`
}

function replyErrorOf(error: unknown): ReplyError | undefined {
  if (!(error instanceof Error)) return undefined
  // Only errors of these names stand for an answer.
  if (error.name !== 'RequestError' && error.name !== 'ExecAbortError') return undefined
  const text = serverText(error.message)
  return text === undefined ? undefined : new ReplyError(text)
}

/** Why there was no connection: what the server said stands in the middle of a longer text. */
function refusalOf(error: unknown): unknown {
  if (!(error instanceof Error)) return error
  if (error.message.includes('No primary node found')) {
    return new ReplyError('READONLY no primary listens there')
  }
  const inner = /`[^`]*`: ([^]*?)\)?\s*$/.exec(error.message)?.[1]
  const text = inner === undefined ? undefined : serverText(inner)
  return text === undefined ? error : new ReplyError(text)
}

/** The library keeps to itself what `updateConnectionPassword()` was given. */
function hinted(error: unknown): unknown {
  if (!(error instanceof ReplyError && error.message.startsWith('WRONGPASS'))) return error
  const hint = 'where GLIDE was told another by updateConnectionPassword(), give redis() the option'
  return new ReplyError(`${error.message} (${hint} password as well)`)
}

/** Fractions as text and records as flat lists, as the older protocol has them. */
function plain(value: unknown): unknown {
  if (typeof value === 'number') return Number.isInteger(value) ? value : String(value)
  if (!Array.isArray(value)) return value
  return value.flatMap((each: unknown) => {
    if (isPair(each)) return [plain(each.key), plain(each.value)]
    return [plain(each)]
  })
}

function isPair(value: unknown): value is { key: unknown; value: unknown } {
  return typeof value === 'object' && value !== null && 'key' in value && 'value' in value
}
