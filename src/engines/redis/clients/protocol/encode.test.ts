import { expect, it } from 'vitest'
import { encodeCommand } from './encode.ts'

it('encodes the length of each argument in bytes', () => {
  expect(encodeCommand('set', ['a', 12])).toBe('*3\r\n$3\r\nset\r\n$1\r\na\r\n$2\r\n12\r\n')
  const words = ['', 'zweï€𝄞', 'a\r\nb\0', 2 ** 53 - 1]
  const lengths = [0, 12, 5, 16]
  const expected = words.map((word, at) => `$${lengths[at]}\r\n${word}\r\n`).join('')
  const written = Buffer.from(encodeCommand('evalsha', words), 'latin1').toString()
  expect(written).toBe(`*5\r\n$7\r\nevalsha\r\n${expected}`)
})
