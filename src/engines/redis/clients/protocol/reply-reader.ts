import type { Reply } from '../base/port.ts'
import { Explained } from './failure.ts'

/** What the server answers when it refuses a command. */
export class ErrorReply extends Error {
  override readonly name = 'ErrorReply'
}

const INTEGER = 58
const BULK_STRING = 36
const ARRAY = 42
const SIMPLE_STRING = 43
const ERROR = 45

const TYPES: ReadonlySet<number> = new Set([INTEGER, BULK_STRING, ARRAY, SIMPLE_STRING, ERROR])
/** How a message of TLS begins that says what is wrong. */
const TLS_ALERT = 21
/** No server says more in one line: something else sends without an end. */
const LONGEST_LINE = 65_536

interface OpenArray {
  readonly values: Reply[]
  readonly length: number
}

/**
 * Reads the answers of a server in version 2 of its protocol (redis.io, "Redis serialization
 * protocol specification"), in whatever pieces they arrive.
 */
export class ReplyReader {
  readonly #onReply: (reply: Reply | ErrorReply) => void
  /** One character for each byte: lengths are told in bytes. */
  #text = ''
  /** Less than this is not worth another look. */
  #needed = 0
  /** Arrays that are not whole yet, the outermost first. */
  #open: OpenArray[] = []

  constructor(onReply: (reply: Reply | ErrorReply) => void) {
    this.#onReply = onReply
  }

  /** Throws where the bytes are not of the protocol: nothing behind them can be told apart. */
  read(bytes: Buffer, length: number): void {
    const more = bytes.toString('latin1', 0, length)
    const text = this.#text === '' ? more : this.#text + more
    this.#text = text
    if (text.length < this.#needed) return
    this.#needed = 0
    let at = 0
    for (let end = text.indexOf('\r\n'); end !== -1; end = text.indexOf('\r\n', at)) {
      const next = this.#value(text, at, end)
      if (next === 0) break
      at = next
    }
    // Told by its first byte: a line that never ends would be looked through at each piece.
    if (at < text.length && !TYPES.has(text.charCodeAt(at))) throw foreign(text.charCodeAt(at))
    if (this.#needed === 0 && text.length - at > LONGEST_LINE) throw foreign()
    this.#text = at === text.length ? '' : text.slice(at)
    this.#needed = Math.max(0, this.#needed - at)
  }

  /** Reads what begins at `at`, whose first line ends at `end`, and returns where the next begins. */
  #value(text: string, at: number, end: number): number {
    const type = text.charCodeAt(at)
    const head = text.slice(at + 1, end)
    const next = end + 2
    switch (type) {
      case INTEGER:
        this.#found(Number(head))
        return next
      case BULK_STRING: {
        if (head === '-1') break
        const last = next + lengthOf(head)
        if (text.length < last + 2) {
          this.#needed = last + 2
          return 0
        }
        this.#found(decoded(text.slice(next, last)))
        return last + 2
      }
      case ARRAY:
        if (head === '-1') break
        if (head === '0') this.#found([])
        else this.#open.push({ values: [], length: lengthOf(head) })
        return next
      case SIMPLE_STRING:
        this.#found(decoded(head))
        return next
      case ERROR:
        this.#found(this.#open.length > 0 ? decoded(head) : new ErrorReply(decoded(head)))
        return next
      default:
        throw foreign(type)
    }
    this.#found(null)
    return next
  }

  #found(value: Reply | ErrorReply): void {
    let whole = value
    for (let array = this.#open.at(-1); array !== undefined; array = this.#open.at(-1)) {
      array.values.push(whole as Reply)
      if (array.values.length < array.length) return
      this.#open.pop()
      whole = array.values
    }
    this.#onReply(whole)
  }
}

function foreign(type?: number): Error {
  const advice =
    type === TLS_ALERT
      ? "the server speaks TLS at this port; use rediss:// or the client's tls"
      : 'what answers there is no Redis or Valkey; check host and port'
  return new Explained('the server answered with bytes that are not of its protocol', advice)
}

function lengthOf(head: string): number {
  if (!/^\d+$/.test(head)) throw foreign()
  return Number(head)
}

function decoded(bytes: string): string {
  // Mostly there is nothing to decode.
  return /[\x80-\xff]/.test(bytes) ? Buffer.from(bytes, 'latin1').toString() : bytes
}
