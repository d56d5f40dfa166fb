import type { Reply } from '../base/transport.ts'
import { ErrorWithAdvice } from './failure.ts'

export class ErrorReply extends Error {
  override readonly name = 'ErrorReply'
}

const INTEGER = 58
const BULK_STRING = 36
const ARRAY = 42
const SIMPLE_STRING = 43
const ERROR = 45
const MINUS = 45
const ZERO = 48

const TYPES: ReadonlySet<number> = new Set([INTEGER, BULK_STRING, ARRAY, SIMPLE_STRING, ERROR])
/** The first byte of a TLS alert record. */
const TLS_ALERT = 21
/** Bounds the buffer if the peer is not Redis and never ends a line. */
const MAX_LINE_BYTES = 65_536

interface PartialArray {
  readonly values: Reply[]
  readonly length: number
}

/** An incremental RESP2 parser. See "Redis serialization protocol specification" on redis.io. */
export class ReplyReader {
  readonly #onReply: (reply: Reply | ErrorReply) => void
  /** Unparsed input as latin1, so that string offsets match RESP's byte lengths. */
  #buffered = ''
  /** The buffer length at which an incomplete bulk string can be parsed. */
  #neededBytes = 0
  /** Outermost first. */
  #partialArrays: PartialArray[] = []

  constructor(onReply: (reply: Reply | ErrorReply) => void) {
    this.#onReply = onReply
  }

  /** Throws on invalid input, after which the stream cannot be resynchronized. */
  read(bytes: Buffer, length: number): void {
    const chunk = bytes.toString('latin1', 0, length)
    const text = this.#buffered === '' ? chunk : this.#buffered + chunk
    this.#buffered = text
    if (text.length < this.#neededBytes) return
    this.#neededBytes = 0
    let offset = 0
    for (let end = text.indexOf('\r\n'); end !== -1; end = text.indexOf('\r\n', offset)) {
      const next = this.#parseValue(text, offset, end)
      if (next === 0) break
      offset = next
    }
    // Reject an invalid type byte now, instead of rescanning an endless line for every chunk.
    if (offset < text.length && !TYPES.has(text.charCodeAt(offset)))
      throw protocolError(text.charCodeAt(offset))
    if (this.#neededBytes === 0 && text.length - offset > MAX_LINE_BYTES) throw protocolError()
    this.#buffered = offset === text.length ? '' : text.slice(offset)
    this.#neededBytes = Math.max(0, this.#neededBytes - offset)
  }

  /**
   * Parses the value whose first line spans `offset` to `end`. Returns the offset of the next
   * value, or 0 if more input is needed.
   */
  #parseValue(text: string, offset: number, end: number): number {
    const type = text.charCodeAt(offset)
    const next = end + 2
    if (type === SIMPLE_STRING || type === ERROR) {
      const line = decodeUtf8(text.slice(offset + 1, end))
      this.#emit(type === ERROR && this.#partialArrays.length === 0 ? new ErrorReply(line) : line)
      return next
    }
    if (type !== INTEGER && type !== BULK_STRING && type !== ARRAY) throw protocolError(type)
    const number = parseInteger(text, offset + 1, end)
    if (type === INTEGER) this.#emit(number)
    else if (number === -1) this.#emit(null)
    else if (!(number >= 0)) throw protocolError()
    else if (type === BULK_STRING) {
      const last = next + number
      if (text.length < last + 2) {
        this.#neededBytes = last + 2
        return 0
      }
      this.#emit(decodeUtf8(text.slice(next, last)))
      return last + 2
    } else if (number === 0) this.#emit([])
    else this.#partialArrays.push({ values: [], length: number })
    return next
  }

  #emit(value: Reply | ErrorReply): void {
    let complete = value
    for (
      let array = this.#partialArrays.at(-1);
      array !== undefined;
      array = this.#partialArrays.at(-1)
    ) {
      array.values.push(complete as Reply)
      if (array.values.length < array.length) return
      this.#partialArrays.pop()
      complete = array.values
    }
    this.#onReply(complete)
  }
}

function protocolError(type?: number): Error {
  const advice =
    type === TLS_ALERT
      ? "the server requires TLS on this port; use rediss:// or the client's tls option"
      : 'the server is not Redis or Valkey; check the host and port'
  return new ErrorWithAdvice("the server's reply is not valid RESP", advice)
}

/** NaN if the range is not an integer. `Number` would need a substring and a call into C++. */
function parseInteger(text: string, start: number, end: number): number {
  const isNegative = text.charCodeAt(start) === MINUS
  const first = isNegative ? start + 1 : start
  let value = first === end ? Number.NaN : 0
  for (let index = first; index < end; index++) {
    const digit = text.charCodeAt(index) - ZERO
    if (digit < 0 || digit > 9) return Number.NaN
    value = value * 10 + digit
  }
  return isNegative ? -value : value
}

function decodeUtf8(bytes: string): string {
  // Most replies are ASCII and need no decoding.
  return /[\x80-\xff]/.test(bytes) ? Buffer.from(bytes, 'latin1').toString() : bytes
}
