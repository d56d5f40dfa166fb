import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { seed } from '../../../../test/support/random.ts'
import { slotOf } from '../clients/base/slots.ts'
import { createKeyCache, isAuxiliaryKey, lockKeys } from './keys.ts'
import { allKeys } from './script-calls.ts'

/** The slot of a key according to the Cluster specification, with independent tag parsing. */
function slotOfKey(key: string): number {
  const open = key.indexOf('{')
  const close = key.indexOf('}', open)
  return open >= 0 && close > open + 1 ? slotOf(key.slice(open + 1, close)) : slotOf(key)
}

describe('slots', () => {
  it.each([
    ['123456789', 12_739],
    ['', 0],
    ['foo', 12_182],
    ['bar', 5061],
  ])('of %j match those of Redis Cluster', (text, slot) => {
    expect(slotOf(text)).toBe(slot)
  })
})

describe('the keys of a lock', () => {
  it('are derived from the prefix and the name', () => {
    expect(allKeys(lockKeys('holdfast:', 'a b', ''))).toEqual([
      'holdfast:a b',
      '{holdfast:a b}~fence',
      '{holdfast:a b}~line',
      '{holdfast:a b}~alive',
      '{holdfast:a b}~places',
      '{holdfast:a b}~holders',
      '{holdfast:a b}~leases',
    ])
  })

  it('are cached without mixing up names', () => {
    const keys = createKeyCache('p:', '{app}')
    for (const name of ['a', 'a', 'b', 'a', '']) {
      expect(keys(name)).toEqual(lockKeys('p:', name, '{app}'))
    }
    expect(keys('a')).toBe(keys('a'))
  })

  it('keep a hash tag in the name', () => {
    expect(lockKeys('', 'user:{7}:mail', '').queue).toBe('{7}~line:user:{7}:mail')
    expect(lockKeys('p:', 'm', '{app}').queue).toBe('{app}~line:p:m')
  })

  it('get a hash tag for the same slot if the braces in the name do not form one', () => {
    const { lock, queue } = lockKeys('', 'a}b', '')
    expect(queue).toMatch(/^\{[0-9a-z]+\}~line:a\}b$/)
    expect(slotOfKey(queue)).toBe(slotOfKey(lock))
    expect(lockKeys('', 'a}b', '')).toEqual(lockKeys('', 'a}b', ''))
  })

  it('share one slot and never collide with those of another lock', async () => {
    const text = fc.string({
      unit: fc.constantFrom('{', '}', 'a', 'b', '~', ':', '€'),
      maxLength: 8,
    })
    const name = text.filter((each) => each !== '')
    const prefix = fc.constantFrom('', 'holdfast:', '{p}', '{', '}', 'a}')
    const clientPrefix = fc.constantFrom('', 'app:', '{t}:', '}')
    await fc.assert(
      fc.property(prefix, clientPrefix, name, name, (before, client, one, other) => {
        const keys = allKeys(lockKeys(before, one, client))
        const slots = keys.map((key) => slotOfKey(client + key))
        expect(new Set(slots).size).toBe(1)
        expect(new Set(keys).size).toBe(7)
        if (one === other) return
        const others = new Set(allKeys(lockKeys(before, other, client)).slice(1))
        expect(keys.slice(1).filter((key) => others.has(key))).toEqual([])
      }),
      { numRuns: 60, seed: seed(import.meta.url) },
    )
  }, 30_000)
})

it('recognizes every auxiliary key of a lock', () => {
  const keys = lockKeys('', 'name', '')
  expect(allKeys(keys).filter((key) => !isAuxiliaryKey(key))).toEqual([keys.lock])
})
