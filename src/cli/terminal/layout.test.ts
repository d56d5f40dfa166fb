import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { seed } from '../../../test/support/random.ts'
import { displayWidth, hardWrap, truncate, wrap } from './layout.ts'

describe('text for a terminal', () => {
  it('is measured in columns', () => {
    expect(displayWidth('abc')).toBe(3)
    expect(displayWidth('锁🔒e\u0301')).toBe(5)
    expect(truncate('abcdef', 4)).toBe('abc…')
    expect(truncate('锁锁锁', 4)).toBe('锁…')
    expect(truncate('abc', 3)).toBe('abc')
  })

  it('wraps at spaces', () => {
    expect(wrap('one two three', 7)).toEqual(['one two', 'three'])
    expect(wrap('alongword', 3)).toEqual(['alongword'])
  })

  it('is split inside long words by hardWrap', () => {
    expect(hardWrap('one two three', 7)).toEqual(['one two', 'three'])
    expect(hardWrap('a abcdefghij b', 4)).toEqual(['a ab', 'cdef', 'ghij', 'b'])
    expect(hardWrap('锁锁锁 a', 5)).toEqual(['锁锁', '锁 a'])
    expect(hardWrap('', 4)).toEqual([''])
  })
})

it('truncates mixed scripts to a prefix that fits, without splitting a character', async () => {
  const unit = fc.constantFrom('a', ' ', 'ü', 'я', '锁', '𠮷', '，', '🔒')
  await fc.assert(
    fc.property(
      fc.string({ unit, maxLength: 40, size: 'max' }),
      fc.integer({ min: 4, max: 30 }),
      (text, width) => {
        const result = truncate(text, width)
        expect(displayWidth(result)).toBeLessThanOrEqual(width)
        expect(displayWidth(result)).toBeGreaterThanOrEqual(Math.min(displayWidth(text), width - 1))
        expect(text.startsWith(result.replace(/…$/, ''))).toBe(true)
        expect(result).not.toMatch(/\p{Surrogate}/u)
      },
    ),
    { seed: seed(import.meta.url) },
  )
})
