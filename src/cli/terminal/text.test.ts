import { describe, expect, it } from 'vitest'
import { jsonLine, visible } from './text.ts'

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
