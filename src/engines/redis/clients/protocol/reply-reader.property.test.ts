import { expect, it } from 'vitest'
import { type Draw, forEachCase } from '../../../../../test/support/generated-cases.ts'
import type { Reply } from '../base/transport.ts'
import { ErrorReply, ReplyReader } from './reply-reader.ts'

const IN_A_LINE = ['a', ' ', '$3', '*', ':', '-1', '\0', 'é', '€', '😀', '\ufeff']
const IN_A_BULK_STRING = [...IN_A_LINE, '\r', '\n', '\r\n', '$-1\r\n', 'x'.repeat(300)]

/** A value, and how a server sends it. */
function generate(draw: Draw, depth = 0): readonly [Reply, string] {
  switch (draw.below(depth < 4 ? 5 : 4)) {
    case 0: {
      const value = draw.pick([0, -1, draw.below(1000), -1 - draw.below(1e6), draw.below(2 ** 53)])
      return [value, `:${value}\r\n`]
    }
    case 1: {
      const line = draw.text(IN_A_LINE, 6)
      return [line, `+${line}\r\n`]
    }
    case 2: {
      const text = draw.text(IN_A_BULK_STRING, 8)
      return [text, `$${Buffer.byteLength(text)}\r\n${text}\r\n`]
    }
    case 3:
      return [null, draw.pick(['$-1\r\n', '*-1\r\n'])]
    default: {
      const members = draw.list(4, () => generate(draw, depth + 1))
      const sent = members.map(([, text]) => text).join('')
      return [members.map(([value]) => value), `*${members.length}\r\n${sent}`]
    }
  }
}

function generateStream(draw: Draw): { replies: unknown[]; bytes: Buffer } {
  const parts = Array.from({ length: 1 + draw.below(4) }, () => {
    const error = `ERR ${draw.text(IN_A_LINE, 4)}`
    return draw.chance(0.1) ? ([{ error }, `-${error}\r\n`] as const) : generate(draw)
  })
  const bytes = Buffer.from(parts.map(([, text]) => text).join(''))
  return { replies: parts.map(([value]) => value), bytes }
}

/** Feeds the bytes in chunks that end at `cuts`. A protocol error is the last result. */
function read(bytes: Buffer, cuts: readonly number[]): unknown[] {
  const results: unknown[] = []
  const reader = new ReplyReader((reply) =>
    results.push(reply instanceof ErrorReply ? { error: reply.message } : reply),
  )
  // Connections share a read buffer, so the bytes past the length belong to another one.
  const shared = Buffer.alloc(bytes.length + 8, '$9\r\n')
  let start = 0
  try {
    for (const end of [...cuts, bytes.length]) {
      reader.read(shared, bytes.copy(shared, 0, start, end))
      start = end
    }
  } catch (error) {
    results.push(String(error))
  }
  return results
}

function randomCuts(draw: Draw, { length }: Buffer): number[] {
  const probability = draw.pick([0.02, 0.3, 1])
  return Array.from({ length }, (_, at) => at).filter(() => draw.chance(probability))
}

it('parses the same replies however the stream is split', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const { replies, bytes } = generateStream(draw)
    for (const cuts of [[], [draw.below(bytes.length)], randomCuts(draw, bytes)]) {
      expect(read(bytes, cuts)).toEqual(replies)
    }
  })
})

it('reports no reply before its last byte', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const bytes = Buffer.from(generate(draw)[1])
    const start = bytes.subarray(0, draw.below(bytes.length))
    expect(read(start, randomCuts(draw, start))).toEqual([])
  })
})

it('treats a damaged stream the same however it is split, and throws only a protocol error', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const { bytes } = generateStream(draw)
    bytes[draw.below(bytes.length)] = draw.pick([...Buffer.from('$*:+-09\r\nH'), draw.below(256)])
    const whole = read(bytes, [])
    expect(read(bytes, randomCuts(draw, bytes))).toEqual(whole)
    if (/^\w*Error: /.test(String(whole.at(-1)))) expect(whole.at(-1)).toMatch(/not valid RESP/)
  })
})
