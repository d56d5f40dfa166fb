import type { Lock, LockManager } from 'holdfast/web-locks'
import { beforeEach, describe, expect, it } from 'vitest'
import { type Page, rejection } from '../helpers.ts'

/** The Web IDL checks that the web-platform-tests harness applies to each interface. */
export function interfaceClauses(page: () => Page): void {
  describe('interfaces', () => {
    let locks: LockManager
    let lock: Lock

    beforeEach(async () => {
      locks = await page().manager()
      await locks.request('a', (granted) => {
        if (granted !== null) lock = granted
      })
    })

    const both = [
      ['LockManager', () => locks],
      ['Lock', () => lock],
    ] as const

    it.each(both)('%s has the right name and cannot be constructed', (name, get) => {
      const { constructor } = get() as object as { constructor: new () => object }
      expect([constructor.name, constructor.length]).toEqual([name, 0])
      expect(() => new constructor()).toThrow(new TypeError('Illegal constructor'))
      expect(() => Reflect.apply(constructor, undefined, [])).toThrow(TypeError)
      const prototype = Object.getPrototypeOf(get()) as object
      expect(Object.getPrototypeOf(prototype)).toBe(Object.prototype)
      expect(Object.getOwnPropertyDescriptor(prototype, Symbol.toStringTag)).toEqual({
        value: name,
        writable: false,
        enumerable: false,
        configurable: true,
      })
      expect(Object.prototype.toString.call(get())).toBe(`[object ${name}]`)
      expect(Object.keys(get())).toEqual([])
    })

    it.each([
      ['request', 2],
      ['query', 0],
    ])('LockManager has the operation %s', async (name, length) => {
      const prototype = Object.getPrototypeOf(locks) as object
      const found = Object.getOwnPropertyDescriptor(prototype, name)
      expect(found).toMatchObject({ writable: true, enumerable: true, configurable: true })
      const operation = found?.value as (...given: unknown[]) => Promise<unknown>
      expect([operation.name, operation.length]).toEqual([name, length])
      const unbound = Reflect.apply(operation, {}, ['a', () => undefined]) as Promise<unknown>
      expect(await rejection(unbound)).toBeInstanceOf(TypeError)
    })

    it.each(['name', 'mode'])('Lock has the attribute %s', (name) => {
      const prototype = Object.getPrototypeOf(lock) as object
      const found = Object.getOwnPropertyDescriptor(prototype, name)
      expect(found).toMatchObject({ enumerable: true, configurable: true, set: undefined })
      expect([found?.get?.name, found?.get?.length]).toEqual([`get ${name}`, 0])
      expect(() => Reflect.get(prototype, name)).toThrow(TypeError)
    })

    it('do not convert any argument if there are too few', async () => {
      let read = false
      const name = { toString: () => String((read = true)) }
      const request = locks.request.bind(locks) as (...given: unknown[]) => Promise<unknown>
      expect(await rejection(request(name))).toBeInstanceOf(TypeError)
      expect(read).toBe(false)
    })
  })
}
