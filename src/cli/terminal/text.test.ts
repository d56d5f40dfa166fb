import { describe, expect, it } from 'vitest'
import { duration, jsonLine, visible } from './text.ts'

describe('duration', () => {
  it.each([
    [0.0004, '0 µs'],
    [0.25, '250 µs'],
    [1.25, '1.3 ms'],
    [9.96, '10 ms'],
    [999.4, '999 ms'],
    [1000, '1 s'],
    [9940, '9.9 s'],
    [59_400, '59 s'],
    [60_000, '1 min'],
    [61_000, '1 min 1 s'],
    [3_600_000, '1 h'],
    [5_400_000, '1 h 30 min'],
    [90_000_000, '1 d 1 h'],
    [Number.POSITIVE_INFINITY, 'no expiry'],
  ])('of %d ms is %s', (ms, text) => {
    expect(duration(ms)).toBe(text)
  })
})

describe('text for a terminal', () => {
  it('escapes control and bidirectional characters', () => {
    expect(visible('a\u001b[31m\n\t\0b\u202e')).toBe('a\\u{1b}[31m\\n\\t\\0b\\u{202e}')
    expect(visible('ünï 锁 🔒')).toBe('ünï 锁 🔒')
  })
})

describe('JSON for a terminal', () => {
  it('has no raw control characters and parses to the same value', () => {
    const value = { name: 'a\u009b31m\u202e\u{e0001}\u001b[0m\u007fé锁' }
    const line = jsonLine(value)
    expect(line).toBe('{"name":"a\\u009b31m\\u202e\\udb40\\udc01\\u001b[0m\\u007fé锁"}')
    expect(JSON.parse(line)).toEqual(value)
  })
})
