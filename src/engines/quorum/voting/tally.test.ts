import { describe, expect, it } from 'vitest'
import {
  decideGrant,
  decideRaise,
  decideRenewal,
  majorityDeadline,
  majorityOf,
  majorityValue,
} from './tally.ts'

describe('a majority', () => {
  it('is counted from all nodes, including those that do not reply', () => {
    expect([3, 5, 7, 9].map(majorityOf)).toEqual([2, 3, 4, 5])
    expect(majorityValue(['a', 'b', 'a'], 3)).toBe('a')
    expect(majorityValue(['a', 'a'], 5)).toBeUndefined()
  })

  it('holds the lock until so many node leases expire that only a minority is left', () => {
    expect(majorityDeadline([100, 300, 200], 3)).toBe(200)
    expect(majorityDeadline([100, 300], 3)).toBe(100)
    expect(majorityDeadline([100, 300, 200], 5)).toBe(100)
    expect(majorityDeadline([300], 3)).toBe(Number.NEGATIVE_INFINITY)
  })
})

describe('a grant', () => {
  it('is reported once a majority has the same fencing token, whatever the others have', () => {
    expect(decideGrant([7, 7, 'pending'])).toEqual({ step: 'report', fence: 7 })
    expect(decideGrant([7, 9, 7])).toEqual({ step: 'report', fence: 7 })
  })

  it('is raised to the largest fencing token if the nodes disagree', () => {
    expect(decideGrant([7, 9, 'pending'])).toEqual({ step: 'raise', fence: 9 })
    expect(decideGrant([7, 'no', 9, 'pending', 7])).toEqual({ step: 'raise', fence: 9 })
  })

  it('stays pending while a majority is still possible', () => {
    expect(decideGrant([7, 'no', 'pending'])).toEqual({ step: 'pending' })
    expect(decideGrant([7, 'no', 'no'])).toEqual({ step: 'denied' })
    expect(decideGrant(['pending', 'no', 'no'])).toEqual({ step: 'denied' })
  })
})

describe('a raised fencing token', () => {
  it('is confirmed once a majority has stored it while holding the lock', () => {
    expect(decideRaise([9, 9, 'no'], 9)).toBe('confirmed')
    expect(decideRaise([9, 7, 'pending'], 9)).toBe('pending')
    expect(decideRaise([9, 'no', 'no'], 9)).toBe('failed')
  })
})

describe('a renewal', () => {
  it('needs a majority, and reports absent only once a majority is impossible', () => {
    expect(decideRenewal(['held', 'held', 'pending'])).toBe('held')
    expect(decideRenewal(['held', 'absent', 'unknown'])).toBe('unknown')
    expect(decideRenewal(['held', 'absent', 'pending'])).toBe('pending')
    expect(decideRenewal(['absent', 'absent', 'pending'])).toBe('absent')
    expect(decideRenewal(['unknown', 'unknown', 'unknown'])).toBe('unknown')
  })
})
