import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { seed } from '../../../../../test/support/random.ts'
import { countOverlaps } from './summary.ts'

const interval = (fromMs: number, toMs: number) => ({ fromMs, toMs })

describe('countOverlaps', () => {
  it('finds no overlaps without intervals', () => {
    expect(countOverlaps([])).toEqual({ overlaps: 0, maxConcurrentHolders: 0 })
  })

  it('does not count adjacent intervals as overlapping', () => {
    const turns = [interval(20, 30), interval(0, 10), interval(10, 20)]
    expect(countOverlaps(turns)).toEqual({ overlaps: 0, maxConcurrentHolders: 1 })
  })

  it('counts overlapping pairs and the maximum number of concurrent holders', () => {
    const three = [interval(0, 10), interval(5, 15), interval(9, 12), interval(20, 30)]
    expect(countOverlaps(three)).toEqual({ overlaps: 3, maxConcurrentHolders: 3 })
    const apart = [interval(0, 10), interval(9, 20), interval(19, 30)]
    expect(countOverlaps(apart)).toEqual({ overlaps: 2, maxConcurrentHolders: 2 })
  })

  it('detects an interval nested in another', () => {
    expect(countOverlaps([interval(0, 100), interval(40, 41)])).toMatchObject({ overlaps: 1 })
  })

  it('agrees with a comparison of all pairs', async () => {
    const some = fc
      .tuple(fc.nat(50), fc.integer({ min: 1, max: 20 }))
      .map(([from, length]) => interval(from, from + length))
    await fc.assert(
      fc.property(fc.array(some, { maxLength: 12 }), (intervals) => {
        const pairs = intervals.flatMap((one, i) =>
          intervals.slice(i + 1).filter((other) => {
            return one.fromMs < other.toMs && other.fromMs < one.toMs
          }),
        )
        expect(countOverlaps(intervals).overlaps).toBe(pairs.length)
      }),
      { seed: seed(import.meta.url) },
    )
  })
})
