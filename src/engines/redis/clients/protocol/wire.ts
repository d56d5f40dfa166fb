import { isIP, type NetConnectOpts, connect as overTcp, type Socket } from 'node:net'
import { type ConnectionOptions, connect as overTls } from 'node:tls'
import { nextTick } from '../../../../system/timers.ts'
import type { Reply } from '../base/port.ts'
import { addressesOf, type Destination, includesAny } from './address-lookup.ts'
import { whyClosed } from './close-reason.ts'
import {
  ask,
  type Command,
  type Connection,
  type Dial,
  type Purpose,
  type Watcher,
} from './connection.ts'
import { frameOf } from './encode.ts'
import { Explained, messageOf, NotSent } from './failure.ts'
import { ErrorReply, ReplyReader } from './reply-reader.ts'

export interface Credentials {
  readonly username?: string | null | undefined
  readonly password?: string | null | undefined
}

/** Credentials for one connection. */
export interface Login extends Credentials {
  /** Called once, when the connection is given up: nobody needs later ones any more. */
  readonly left?: () => void
}

/** For credentials that change while connected. Rejects where the server refuses them. */
export type Authenticate = (credentials: Credentials) => Promise<void>

/** Where a server is, and how it is greeted. */
export interface ServerTarget {
  /** What `node:net` connects to, or `node:tls` where `tls` is true. */
  readonly socket: object
  readonly tls: boolean
  /** Makes the socket instead, for a client that is told how, such as through a tunnel. */
  readonly makeSocket?: (() => Promise<Socket>) | undefined
  /** Asked once for each connection: tokens grow old. */
  readonly credentials?: ((authenticate: Authenticate) => Login | Promise<Login>) | undefined
  readonly db?: number
  /** What the connection is called in the server's list of clients. */
  readonly name?: string | null | undefined
  /** A replica is refused, also one that was the primary a moment ago. */
  readonly isPrimary?: boolean
  /** Called once, when the connection is given up. */
  readonly left?: () => void
}

/** Finds where to connect to, anew for every connection. */
export type Find = (watcher: Watcher) => ServerTarget | Promise<ServerTarget>

/** What this process has sent, over all connections. */
export const traffic: { commands: number } = { commands: 0 }

/**
 * What is read goes here, and from here at once into text: one for all connections. Without it
 * Node makes a new buffer for every message, which takes as long as reading it.
 */
let received: Buffer | undefined
const RECEIVED_BYTES = 65_536

/**
 * Most commands in one write. The server works on one write while the next one is made; with all in
 * one, each of the two would stand still while the other works.
 */
const WRITTEN_TOGETHER = 8

/**
 * Nothing depends on HELLO: a proxy may refuse it in any words. Only these say that nothing else
 * will be served either.
 */
const NEEDS_PASSWORD = /^(NOAUTH|WRONGPASS|DENIED|ERR (invalid password|operation not permitted))/i
/** Servers that need no password, or know AUTH by another name: the answer to HELLO says more. */
const TAKES_NO_PASSWORD = new RegExp(
  '^ERR (unknown command|unsupported command|' +
    '.*(no (username-)?password( pair)? is set|without any password configured))',
  'i',
)
/** The server takes no name with a space. */
const NAME = /^[!-~]+$/

/** Makes connections that speak the server's protocol themselves. */
export function dialBy(find: Find, purpose: Purpose): Dial {
  return (watcher) => new Wire(find, watcher, purpose)
}

/**
 * A connection to one server. It speaks version 2 of the protocol, which every server knows: the
 * way through a client library takes several times as long as all that a lock does.
 */
class Wire implements Connection {
  readonly #find: Find
  readonly #watcher: Watcher
  readonly #purpose: Purpose
  readonly #reader = new ReplyReader((reply) => this.#read(reply))
  #target: ServerTarget | undefined
  #socket: Socket | undefined
  #destroyed = false
  #problem: unknown
  #login: Login | undefined
  #credentials: Credentials | undefined
  #isGreeted = false
  #isFlushDue = false
  /** Whether the server has said anything. */
  #isHeard = false
  /** What it refused in the greeting without harm, unless it then closes the connection. */
  #remark: Error | undefined
  #awaits: string | undefined
  /** Answers come in the order of the commands. */
  #first: Command | undefined
  #last: Command | undefined
  /** Nothing was written since something was last received. */
  #isFresh = true
  /** Commands that go together, and how many they are. */
  #unwritten = ''
  #collected = 0
  /** What messages begin with, once somebody listens. */
  #messageType: string | undefined

  constructor(find: Find, watcher: Watcher, purpose: Purpose) {
    this.#find = find
    this.#watcher = watcher
    this.#purpose = purpose
  }

  get awaits(): string | undefined {
    return this.#awaits
  }

  async open(): Promise<void> {
    const target = await this.#find(this.#watcher)
    this.#target = target
    this.#assertWanted()
    if (target.credentials) {
      this.#awaits = 'the credentials for it were asked for and have not come'
      this.#login = await loginBy(target.credentials, this.#authenticate)
      // Later ones may have come already.
      this.#credentials ??= this.#login
      this.#assertWanted()
    }
    this.#awaits = undefined
    await this.#connect(target)
    this.#awaits = 'the server took the connection and has not answered'
    await this.#greet(target)
    this.#awaits = undefined
  }

  #assertWanted(): void {
    if (!this.#destroyed) return
    this.#leave()
    throw new NotSent('the connection was given up')
  }

  send(command: Command): void {
    if (!this.#socket?.writable) {
      command.refused(new NotSent('the connection is closed'))
      return
    }
    // If ASKING fails, the command behind it fails as well, and its caller gets that error.
    if (command.asking) ask(this, 'asking').catch(() => {})
    if (this.#first === undefined) this.#first = command
    else if (this.#last !== undefined) this.#last.follower = command
    this.#last = command
    traffic.commands += 1
    this.#write(frameOf(command.name, command.args))
  }

  subscribe(channel: string): Promise<unknown> {
    const isShard = this.#purpose === 'shard'
    this.#messageType = isShard ? 'smessage' : 'message'
    return ask(this, isShard ? 'ssubscribe' : 'subscribe', [channel])
  }

  unsubscribe(channel: string): Promise<unknown> {
    return ask(this, this.#purpose === 'shard' ? 'sunsubscribe' : 'unsubscribe', [channel])
  }

  async leadsElsewhere(): Promise<boolean> {
    const target = this.#target
    const { remoteAddress, remotePort } = this.#socket ?? {}
    // Where a function of the user's makes the sockets, nobody else knows where they lead.
    if (!target || target.makeSocket || remoteAddress === undefined) return false
    // Sentinels say themselves when they have another one.
    const now = target.isPrimary ? target : await this.#find(this.#watcher)
    if (now !== target) now.left?.()
    const to = now.socket as Destination
    if (to.path) return false
    const found = await addressesOf(to)
    if (found.length === 0) return false
    return Number(to.port) !== remotePort || !includesAny(found, [remoteAddress])
  }

  destroy(): void {
    this.#destroyed = true
    this.#leave()
    this.#socket?.destroy()
  }

  #leave(): void {
    const target = this.#target
    const login = this.#login
    this.#target = undefined
    this.#login = undefined
    target?.left?.()
    login?.left?.()
  }

  async #connect({ socket: to, tls, makeSocket }: ServerTarget): Promise<void> {
    let socket: Socket
    if (makeSocket === undefined) {
      received ??= Buffer.allocUnsafeSlow(RECEIVED_BYTES)
      const onread = { buffer: received, callback: this.#receive }
      const options: unknown = { ...to, onread }
      socket = tls ? overTls(options as ConnectionOptions) : overTcp(options as NetConnectOpts)
    } else {
      socket = await makeSocket()
      socket.on('data', (bytes: Buffer) => this.#receive(bytes.length, bytes))
    }
    this.#socket = socket
    if (this.#destroyed) socket.destroy()
    socket.setNoDelay(true)
    socket.setKeepAlive(true, 10_000)
    if (tls) {
      socket.once('connect', () => {
        this.#awaits =
          'the server took the connection and has not answered in TLS: does it speak it?'
      })
    }
    await new Promise<void>((resolve, reject) => {
      socket.once(tls ? 'secureConnect' : 'connect', resolve)
      if (makeSocket !== undefined && !socket.connecting && !socket.destroyed) resolve()
      socket.on('error', (error) => {
        this.#problem ??= error
      })
      socket.once('close', () => {
        const progress = { tls, isGreeted: this.#isGreeted, isHeard: this.#isHeard }
        const problem = this.#remark ?? whyClosed(this.#problem, progress)
        reject(problem)
        this.#lost(problem)
      })
    })
  }

  /**
   * All at once. One answer at least: a server that was stopped still takes connections. And in one
   * write: where the server sends this client away, a second one would fail, and what the server
   * said would never be read.
   */
  async #greet({ db = 0, name, isPrimary }: ServerTarget): Promise<void> {
    this.#isGreeted = true
    this.#isFresh = false
    const { username, password } = this.#credentials ?? {}
    const greetings: Promise<unknown>[] = []
    if (password || (username && username !== 'default')) greetings.push(this.#identify())
    greetings.push(this.#hello(name))
    if (db !== 0) greetings.push(ask(this, 'select', [db]))
    if (isPrimary) greetings.push(this.#assertPrimary())
    for (const greeting of greetings) greeting.catch(() => {})
    // In their order: what is refused first is why the rest is refused.
    for (const greeting of greetings) await greeting
    this.#remark = undefined
  }

  async #hello(name: string | null | undefined): Promise<void> {
    const words = name && NAME.test(name) ? [2, 'setname', name] : [2]
    if (await this.#isAnswered('hello', words)) return
    // It may have been the last word before the server closes the connection.
    await this.#isAnswered('ping')
  }

  /** Says whether the server did it. Rejects where it wants a password first, or is gone. */
  async #isAnswered(name: string, args: readonly (string | number)[] = []): Promise<boolean> {
    try {
      await ask(this, name, args)
      return true
    } catch (error) {
      if (!(error instanceof ErrorReply)) throw error
      const remark = this.#remark?.message
      this.#remark ??= error
      if (!NEEDS_PASSWORD.test(error.message)) return false
      if (remark === undefined) throw error
      throw new ErrorReply(`${error.message} (${remark})`)
    }
  }

  readonly #authenticate: Authenticate = async (credentials) => {
    this.#credentials = credentials
    if (!this.#isGreeted) return
    // A connection that listens takes no AUTH in version 2 of the protocol; another one asks anew.
    if (this.#messageType === undefined) await this.#identify()
    else this.#watcher.lost(new Error('there are new credentials'))
  }

  async #identify(): Promise<void> {
    const { username, password } = this.#credentials ?? {}
    // A server before version 6 knows no names.
    const named = username && username !== 'default'
    const words = named ? [username, password ?? ''] : [password ?? '']
    try {
      await ask(this, 'auth', words)
    } catch (error) {
      if (!(error instanceof ErrorReply)) throw error
      const refusal = withoutEcho(error, password)
      if (!TAKES_NO_PASSWORD.test(refusal.message)) throw refusal
      this.#remark = new ErrorReply(`AUTH was refused: ${refusal.message}`)
    }
  }

  async #assertPrimary(): Promise<void> {
    const reply = await ask(this, 'role')
    const role = Array.isArray(reply) ? reply[0] : reply
    if (role !== 'master') throw new NotSent(`the server is a ${role} now`)
  }

  /**
   * The first command after an answer is written at once: mostly it is the only one, and somebody
   * waits for it. Those behind it go together.
   */
  #write(frame: string): void {
    if (this.#isFresh) {
      this.#isFresh = false
      this.#socket?.write(frame, 'latin1')
      return
    }
    // Not a microtask: the callers of one batch of replies resume several microtasks apart.
    if (!this.#isFlushDue) nextTick(this.#flushRest)
    this.#isFlushDue = true
    this.#unwritten += frame
    this.#collected += 1
    if (this.#collected === WRITTEN_TOGETHER) this.#flush()
  }

  readonly #flushRest = (): void => {
    this.#isFlushDue = false
    this.#flush()
  }

  #flush(): void {
    if (this.#collected === 0) return
    this.#socket?.write(this.#unwritten, 'latin1')
    this.#unwritten = ''
    this.#collected = 0
  }

  readonly #receive = (length: number, bytes: Uint8Array): boolean => {
    this.#isFresh = true
    this.#isHeard = true
    try {
      this.#reader.read(bytes as Buffer, length)
    } catch (error) {
      // What comes behind it can belong to any command.
      this.#socket?.destroy(error as Error)
    }
    return true
  }

  #read(reply: Reply | ErrorReply): void {
    if (this.#messageType !== undefined && Array.isArray(reply)) {
      const [type, channel, text] = reply
      if (type === this.#messageType) return this.#watcher.message(String(channel), String(text))
      // Where nobody asked for it, the slot of the channel has another owner.
      const isAsked = this.#first?.name === 'sunsubscribe'
      if (type === 'sunsubscribe' && !isAsked) throw new Error('the channel has moved')
    }
    const command = this.#first
    if (command === undefined) throw new Error('the server answered what nobody had asked')
    this.#first = command.follower
    // In the old generation of the heap, a command that still names its follower would keep that
    // one and all behind it alive until the next full collection.
    command.follower = undefined
    if (reply instanceof ErrorReply) command.refused(reply)
    else command.answered(reply)
  }

  #lost(problem: unknown): void {
    const first = this.#first
    this.#first = undefined
    this.#watcher.lost(problem)
    for (let command = first; command !== undefined; command = command.follower) {
      command.refused(problem)
    }
  }
}

/**
 * Where TLS is to ask for no name, a server that is reached by one is still asked for it: one with
 * several certificates chooses by it.
 */
export function named<T extends { readonly servername?: string }>(tls: T, host: string): T {
  return tls.servername === '' && isIP(host) === 0 ? { ...tls, servername: host } : tls
}

async function loginBy(
  credentials: NonNullable<ServerTarget['credentials']>,
  authenticate: Authenticate,
): Promise<Login> {
  try {
    return await credentials(authenticate)
  } catch (error) {
    if (error instanceof Explained) throw error
    const advice = 'the credentials for the connection could not be had; the server was not asked'
    throw new Explained(messageOf(error), advice, error)
  }
}

/** A server or proxy that does not know AUTH repeats what it was told, whole or in part. */
function withoutEcho(error: ErrorReply, password: string | null | undefined): ErrorReply {
  const unquoted = error.message.replace(/['"`][^]*$/, '…')
  return new ErrorReply(password ? unquoted.replaceAll(password, '***') : unquoted)
}
