import { describe, expect, it } from 'vitest'
import type { Reply } from '../base/transport.ts'
import { ErrorReply, ReplyReader } from './reply-reader.ts'

/** Parses replies that arrive in chunks of this many bytes. */
function read(text: string, pieceBytes = Number.POSITIVE_INFINITY): (Reply | ErrorReply)[] {
  const replies: (Reply | ErrorReply)[] = []
  const reader = new ReplyReader((reply) => replies.push(reply))
  // Connections share a read buffer, so the bytes past the length belong to another one.
  const shared = Buffer.alloc(1024, '$9\r\n')
  const bytes = Buffer.from(text)
  for (let at = 0; at < bytes.length; at += pieceBytes) {
    reader.read(shared, bytes.copy(shared, 0, at, Math.min(bytes.length, at + pieceBytes)))
  }
  return replies
}

const REPLIES: readonly (readonly [string, Reply])[] = [
  [':1796000000000000\r\n', 1_796_000_000_000_000],
  [':9007199254740991\r\n', Number.MAX_SAFE_INTEGER],
  [':-3\r\n', -3],
  ['+OK\r\n', 'OK'],
  ['$4\r\nheld\r\n', 'held'],
  ['$0\r\n\r\n', ''],
  ['$-1\r\n', null],
  ['$4\r\n\r\n\r\n\r\n', '\r\n\r\n'],
  ['$8\r\nzweï€\r\n', 'zweï€'],
  ['*-1\r\n', null],
  ['*0\r\n', []],
  ['*3\r\n$7\r\nwaiting\r\n:0\r\n$-1\r\n', ['waiting', 0, null]],
  ['*2\r\n*2\r\n*0\r\n*1\r\n:1\r\n$1\r\nx\r\n', [[[], [1]], 'x']],
  ['*2\r\n-ERR inside\r\n:1\r\n', ['ERR inside', 1]],
]

describe('ReplyReader', () => {
  it.each(REPLIES)('parses %j as %j', (text, reply) => {
    expect(read(text)).toEqual([reply])
  })

  it.each([1, 2, 3, 5, 8, 13, 1000])(
    'parses replies that arrive in chunks of %i bytes',
    (pieceBytes) => {
      const all = REPLIES.map(([text]) => text).join('')
      expect(read(all, pieceBytes)).toEqual(REPLIES.map(([, reply]) => reply))
    },
  )

  it('parses error replies', () => {
    const [refusal, next] = read('-NOSCRIPT No such script\r\n+OK\r\n')
    expect(refusal).toBeInstanceOf(ErrorReply)
    expect(refusal).toMatchObject({ message: 'NOSCRIPT No such script' })
    expect(next).toBe('OK')
  })

  it('rejects data that is not RESP at the first byte', () => {
    expect(() => read('HTTP/1.1 400 Bad Request\r\n')).toThrow('not valid RESP')
    expect(() => read('H')).toThrow('not valid RESP')
    expect(() => read('+OK\r\nH')).toThrow('not valid RESP')
  })

  it.each(['$', '$-', '$-2', '$1x', '$1.5', '*', '*-2', '* 1'])('rejects the header %j', (line) => {
    expect(() => read(`${line}\r\n`)).toThrow('not valid RESP')
  })

  it('rejects an overlong line instead of buffering it indefinitely', () => {
    expect(() => read('+'.padEnd(70_000, 'x'), 1000)).toThrow('not valid RESP')
  })
})
