import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import type { SimulatedClock } from 'holdfast/testing'
import type { Chance } from './chance.ts'

export type Answer = string | number | null | readonly Answer[]

/** What a server refuses, in its words. */
export class Refusal {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

/** The client's end of a connection, as far as `Wire` uses a socket. */
class Link extends Duplex {
  readonly connecting = false
  readonly #written: (bytes: Buffer) => void
  readonly #left: () => void

  constructor(written: (bytes: Buffer) => void, left: () => void) {
    super({ allowHalfOpen: false })
    this.#written = written
    this.#left = left
  }

  override _read(): void {}

  override _write(bytes: Buffer, _: string, done: () => void): void {
    this.#written(bytes)
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#left()
    done(error)
  }

  setNoDelay(): this {
    return this
  }

  setKeepAlive(): this {
    return this
  }
}

/** One connection, seen from the server. */
export interface Session {
  readonly node: number
  readonly link: Link
  readonly channels: Set<string>
  text: string
  asking: boolean
  /** Nothing gets through any more, in this direction and in that. */
  deaf: boolean
  mute: boolean
  /** When the last piece arrives that is on its way. */
  inAt: number
  outAt: number
}

/** What a server makes of a request. */
export type Serve = (session: Session, words: readonly string[]) => Answer | Refusal

/**
 * The way to some servers, in simulated time. What is sent arrives in pieces, late, or not at all;
 * connections are cut, and servers fall silent.
 */
export class ProtocolNetwork {
  readonly sessions = new Set<Session>()
  /** How many were made. */
  connections = 0
  readonly #clock: SimulatedClock
  readonly #chance: Chance
  readonly #serve: Serve
  readonly #stalledUntil = new Map<number, number>()

  constructor(clock: SimulatedClock, chance: Chance, serve: Serve) {
    this.#clock = clock
    this.#chance = chance
    this.#serve = serve
  }

  /** Takes a while, like everything else here; only then is it asked which server it leads to. */
  async connect(where: () => number): Promise<Socket> {
    await this.#wait(this.#chance.between([0.1, 20]))
    const session: Session = {
      node: where(),
      link: new Link(
        (bytes) => this.#carryIn(session, bytes),
        () => this.#leave(session),
      ),
      channels: new Set(),
      text: '',
      asking: false,
      deaf: false,
      mute: false,
      inAt: 0,
      outAt: 0,
    }
    this.sessions.add(session)
    this.connections += 1
    return session.link as unknown as Socket
  }

  /** One thing that happens to any network. */
  strike(nodes: number): void {
    const node = Math.floor(this.#chance.between([0, nodes]))
    const session = this.#chance.of([...this.sessions])
    const strikes: readonly (() => void)[] = [
      () => this.#stall(node),
      () => session && this.cut(session),
      () => session && this.#silence(session),
    ]
    this.#chance.of(strikes)()
  }

  /** Nobody is silent any more. */
  heal(): void {
    this.#stalledUntil.clear()
  }

  /** Something that nobody asked for, such as a message. */
  push(session: Session, answer: Answer): void {
    this.#carryOut(session, encode(answer))
  }

  /** Does something after this time. */
  later(ms: number, action: () => void): void {
    this.#clock.setTimer(action, ms)
  }

  #stall(node: number): void {
    this.#stalledUntil.set(node, this.#clock.now() + this.#chance.between([10, 1500]))
  }

  cut(session: Session): void {
    // What was written just before may arrive all the same.
    session.deaf = this.#chance.happens(0.5)
    session.mute = true
    const error = Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' })
    this.later(this.#chance.between([0, 30]), () => {
      if (this.#chance.happens(0.5)) session.link.destroy(error)
      else session.link.push(null)
    })
  }

  /** Neither side is told. */
  #silence(session: Session): void {
    session.deaf = this.#chance.happens(0.5)
    session.mute = true
  }

  #leave(session: Session): void {
    this.sessions.delete(session)
    session.mute = true
  }

  #carryIn(session: Session, bytes: Buffer): void {
    for (const piece of this.#pieces(bytes.toString('latin1'))) {
      session.inAt = Math.max(session.inAt, this.#clock.now() + this.#chance.between([0.05, 3]))
      this.#at(session.inAt, () => {
        if (!session.deaf) this.#receive(session, piece)
      })
    }
  }

  #carryOut(session: Session, answer: string): void {
    for (const piece of this.#pieces(answer)) {
      session.outAt = Math.max(session.outAt, this.#clock.now() + this.#chance.between([0.05, 3]))
      this.#at(session.outAt, () => {
        if (!session.mute) session.link.push(Buffer.from(piece, 'latin1'))
      })
    }
  }

  #pieces(text: string): string[] {
    if (text.length < 2 || this.#chance.happens(0.5)) return [text]
    const at = 1 + Math.floor(this.#chance.between([0, text.length - 1]))
    return [text.slice(0, at), ...this.#pieces(text.slice(at))]
  }

  #receive(session: Session, piece: string): void {
    const until = this.#stalledUntil.get(session.node) ?? 0
    // Who is stalled reads later, and in order.
    if (until > this.#clock.now()) {
      session.inAt = Math.max(session.inAt, until)
      this.#at(until, () => this.#receive(session, piece))
      return
    }
    session.text += piece
    for (let words = this.#next(session); words !== undefined; words = this.#next(session)) {
      this.#carryOut(session, encode(this.#serve(session, words)))
    }
  }

  /** The next whole request. */
  #next(session: Session): string[] | undefined {
    const { text } = session
    const head = /^\*(\d+)\r\n/.exec(text)
    if (head === null) return undefined
    let at = head[0].length
    const words: string[] = []
    for (let left = Number(head[1]); left > 0; left -= 1) {
      const size = /^\$(\d+)\r\n/.exec(text.slice(at))
      if (size === null) return undefined
      const from = at + size[0].length
      at = from + Number(size[1]) + 2
      if (text.length < at) return undefined
      words.push(text.slice(from, at - 2))
    }
    session.text = text.slice(at)
    return words
  }

  #at(ms: number, action: () => void): void {
    this.later(ms - this.#clock.now(), action)
  }

  #wait(ms: number): Promise<void> {
    return new Promise((resolve) => this.later(ms, resolve))
  }
}

function encode(answer: Answer | Refusal): string {
  if (answer instanceof Refusal) return `-${answer.text}\r\n`
  if (answer === null) return '$-1\r\n'
  if (typeof answer === 'number') return `:${answer}\r\n`
  if (typeof answer === 'string') return `$${answer.length}\r\n${answer}\r\n`
  return `*${answer.length}\r\n${answer.map(encode).join('')}`
}
