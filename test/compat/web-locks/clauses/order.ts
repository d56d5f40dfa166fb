import type { LockManager } from 'holdfast/web-locks'
import { beforeEach, describe, expect, it } from 'vitest'
import { gate, keep, type Page, pending } from '../helpers.ts'

export function orderClauses(page: () => Page): void {
  describe('grants', () => {
    let locks: LockManager
    let other: LockManager

    beforeEach(async () => {
      locks = await page().manager()
      other = await page().manager()
    })

    it('follow the order of requests that were made without awaiting', async () => {
      const order: number[] = []
      const numbers = Array.from({ length: 20 }, (_, index) => index)
      await Promise.all(
        numbers.map((number) => locks.request('a', async () => void order.push(number))),
      )
      expect(order).toEqual(numbers)
    })

    it('follow the request order across managers', async () => {
      const held = await keep(locks, 'a')
      const order: number[] = []
      const requests: Promise<unknown>[] = []
      for (const [index, manager] of [other, locks, other, other, locks].entries()) {
        requests.push(manager.request('a', () => order.push(index)))
        await pending(locks, 'a', index + 1)
      }
      await held.release()
      await Promise.all(requests)
      expect(order).toEqual([0, 1, 2, 3, 4])
    })

    it('follow the request order across names', async () => {
      const order: string[] = []
      const names = Array.from({ length: 30 }, (_, index) => String((index * 7) % 30))
      await Promise.all(names.map((name) => locks.request(name, () => order.push(name))))
      expect(order).toEqual(names)
    })

    it('of a free name are not delayed by a wait for another name', async () => {
      const held = await keep(other, 'a')
      const waiting = locks.request('a', () => 'later')
      expect(await locks.request('b', () => 'free')).toBe('free')
      await held.release()
      expect(await waiting).toBe('later')
    })

    it('are mutually exclusive per name in exclusive mode', async () => {
      let inside = 0
      let most = 0
      const work = async () => {
        most = Math.max(most, ++inside)
        await Promise.resolve()
        inside--
      }
      const managers = [locks, other, locks, other, locks, other]
      await Promise.all(managers.map((manager) => manager.request('a', work)))
      expect(most).toBe(1)
      const held = await keep(locks, 'a')
      expect(await other.request('b', () => 'free')).toBe('free')
      await held.release()
    })

    it('are shared among shared requests', async () => {
      const first = await keep(locks, 'a', { mode: 'shared' })
      const second = await keep(other, 'a', { mode: 'shared' })
      const third = await keep(other, 'a', { mode: 'shared' })
      await Promise.all([first.release(), second.release(), third.release()])
    })

    it('in exclusive and shared mode exclude each other', async () => {
      const shared = await keep(locks, 'a', { mode: 'shared' })
      const isAvailable = (mode: 'exclusive' | 'shared') =>
        other.request('a', { mode, ifAvailable: true }, (lock) => lock !== null)
      expect([await isAvailable('exclusive'), await isAvailable('shared')]).toEqual([false, true])
      await shared.release()
      const exclusive = await keep(locks, 'a')
      expect([await isAvailable('exclusive'), await isAvailable('shared')]).toEqual([false, false])
      await exclusive.release()
    })

    it('never let a shared request overtake an exclusive one', async () => {
      const shared = await keep(locks, 'a', { mode: 'shared' })
      const order: string[] = []
      const requests = [
        other.request('a', () => order.push('exclusive')),
        other.request('a', { mode: 'shared' }, () => order.push('shared 1')),
        other.request('a', { mode: 'shared' }, () => order.push('shared 2')),
      ]
      await pending(locks, 'a', 3)
      // A request that is not the first in the queue is not available.
      const mine = { mode: 'shared', ifAvailable: true } as const
      expect(await locks.request('a', mine, (lock) => lock)).toBeNull()
      expect(await other.request('a', mine, (lock) => lock)).toBeNull()
      expect(order).toEqual([])
      await shared.release()
      await Promise.all(requests)
      expect(order[0]).toBe('exclusive')
      expect(order).toHaveLength(3)
    })

    it('admit consecutive shared requests together', async () => {
      const first = await keep(locks, 'a')
      const inside = { one: gate(), two: gate() }
      const one = locks.request('a', { mode: 'shared' }, async () => {
        inside.one.open()
        await inside.two.opened
      })
      const two = other.request('a', { mode: 'shared' }, async () => {
        inside.two.open()
        await inside.one.opened
      })
      await first.release()
      // Each finishes only if the other holds the lock at the same time.
      await Promise.all([one, two])
    })

    it('account for earlier requests that were not awaited', async () => {
      const held = gate()
      const first = locks.request('a', () => held.opened)
      const second = locks.request('a', { ifAvailable: true }, (lock) => lock)
      const third = locks.request('a', { ifAvailable: true, mode: 'shared' }, (lock) => lock)
      expect(await Promise.all([second, third])).toEqual([null, null])
      held.open()
      await first
    })
  })
}
