import { describe, expect, it } from 'vitest'
import { duration } from './duration.ts'

describe('duration', () => {
  it.each([
    [0, '0 ms'],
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
