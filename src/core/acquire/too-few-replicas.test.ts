import { type Engine, ReplicaError } from 'holdfast'
import { memory } from 'holdfast/memory'
import { expect, it } from 'vitest'
import { type Rig, rig, watch } from '../../../test/support/simulation/rig.ts'

/** An engine that reports grants as unconfirmed while `tooFew()` returns true. */
function unconfirmed({ clock, store }: Rig, tooFew: () => boolean): Engine {
  const inner = memory({ clock, store })
  const error = new ReplicaError({
    engine: 'memory',
    operation: 'renew',
    outcome: 'unknown',
    min: 2,
    confirmed: 1,
    timeoutMs: 200,
    lock: 'm',
  })
  const members: Partial<Engine> = {
    async wait(entry, signal) {
      const status = await inner.wait(entry, signal)
      return status.state === 'held' ? { state: 'waiting', ahead: 0, ticket: 0, lookMs: 0 } : status
    },
    async renew(entries) {
      const statuses = await inner.renew(entries)
      return statuses.map((each) =>
        tooFew() && each.state === 'held' ? ({ state: 'unknown', error } as const) : each,
      )
    },
  }
  return new Proxy(inner, {
    get: (target, key) => {
      const own: unknown = Reflect.get(members, key)
      const member: unknown = own ?? Reflect.get(target, key)
      return typeof member === 'function' ? member.bind(target) : member
    },
  })
}

it('rejects a waiter and releases the lock if too few replicas confirm its grant', async () => {
  const testRig = rig()
  const { clock, process, store } = testRig
  const holder = await process().holdfast.mutex('m').acquire()
  const waiter = watch(
    process({ engine: unconfirmed(testRig, () => true) })
      .holdfast.mutex('m')
      .acquire(),
  )
  await clock.advance(1)
  await holder.release()
  await clock.advance(50)
  expect(waiter.error).toMatchObject({
    name: 'ReplicaError',
    code: 'HOLDFAST_TOO_FEW_REPLICAS',
    min: 2,
    confirmed: 1,
  })
  expect(String(waiter.error)).toContain('1 of 2 replicas confirmed it within 200 ms')
  expect(store.size.locks).toBe(0)
})

it('keeps a lease in jeopardy until enough replicas confirm a renewal', async () => {
  const testRig = rig()
  let tooFew = false
  const { holdfast, events } = testRig.process({
    engine: unconfirmed(testRig, () => tooFew),
    ttlMs: 3000,
  })
  const lease = await holdfast.mutex('m').acquire()
  tooFew = true
  await testRig.clock.advance(1500)
  expect([lease.state, lease.held]).toEqual(['jeopardy', true])
  tooFew = false
  await testRig.clock.advance(1000)
  expect(lease.state).toBe('held')
  tooFew = true
  await testRig.clock.advance(3000)
  expect(lease.signal.reason).toMatchObject({ reason: 'expired', cause: { name: 'ReplicaError' } })
  expect(events.filter((each) => each.startsWith('lost'))).toEqual(['lost: expired'])
})
