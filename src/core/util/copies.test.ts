import { describe, expect, it, vi } from 'vitest'
import { EngineError, HoldfastError, OverloadError, UnsupportedError } from '../contract/errors.ts'
import { sharedState } from './copies.ts'

describe('instanceof', () => {
  it('matches a class of another copy, and its subclasses', () => {
    class Renamed extends Error {
      static readonly holdfastClass: string = 'EngineError'
    }
    class Subclass extends Renamed {}
    for (const error of [new Renamed(), new Subclass()]) {
      expect([error instanceof EngineError, error instanceof OverloadError]).toEqual([true, false])
    }
  })

  it("does not match an application's subclass with its parent or its siblings", () => {
    class One extends UnsupportedError {}
    class Other extends UnsupportedError {}
    const errors = [new One(''), new Other(''), new UnsupportedError('')]
    expect(errors.map((error) => error instanceof One)).toEqual([true, false, false])
    expect(errors.map((error) => error instanceof HoldfastError)).toEqual([true, true, true])
  })

  it('does not match other values', () => {
    const lookalike = Object.assign(new Error(), new UnsupportedError(''))
    const values: unknown[] = [undefined, null, 'text', Object.create(null), lookalike]
    expect(values.filter((value) => value instanceof HoldfastError)).toEqual([])
  })
})

it('creates shared state once for each owner and key', () => {
  const create = vi.fn(() => ({}))
  const owner = {}
  const state = sharedState(owner, 'one', create)
  expect(sharedState(owner, 'one', create)).toBe(state)
  expect(sharedState(owner, 'other', create)).not.toBe(state)
  expect(sharedState({}, 'one', create)).not.toBe(state)
})
