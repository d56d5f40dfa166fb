import { AsyncLocalStorage } from 'node:async_hooks'
import pg from 'pg'
import { expect, it, vi } from 'vitest'
import { type ApplicationPool, isCopyablePool, whenEnding } from './pool-origin.ts'

/** Replaces `connect` and listens for releases, as a platform's helper does. */
function observe(pool: pg.Pool, onCheckout: () => void = () => {}): pg.Pool {
  const original = pool.connect.bind(pool)
  const connect = (...args: unknown[]): unknown => {
    onCheckout()
    return Reflect.apply(original, pool, args)
  }
  return Object.assign(pool, { connect }).on('release', () => {})
}

const withConnect = (connect: (done: (error?: Error, client?: object) => void) => unknown) =>
  Object.assign(new pg.Pool(), { connect })

it('accepts an observed pool, and leaves it as it was', () => {
  const pool = observe(new pg.Pool())
  expect([isCopyablePool(pool), isCopyablePool(pool)]).toEqual([true, true])
  expect(pool).toMatchObject({ ending: false, totalCount: 0, waitingCount: 0 })
})

it('probes again if connect has been replaced since', () => {
  const pool = observe(new pg.Pool())
  expect(isCopyablePool(pool)).toBe(true)
  expect(isCopyablePool(Object.assign(pool, { connect() {} }))).toBe(false)
})

it("refuses a router in a tenant's request, although it has passed outside one", () => {
  const tenant = new AsyncLocalStorage<{ connect: () => void }>()
  const pool = new pg.Pool()
  const own = pool.connect.bind(pool)
  const connect = (...args: unknown[]): unknown =>
    Reflect.apply(tenant.getStore()?.connect ?? own, undefined, args)
  const router = observe(Object.assign(pool, { connect }))
  expect(isCopyablePool(router)).toBe(true)
  expect(tenant.run({ connect() {} }, () => isCopyablePool(router))).toBe(false)
})

it('does not take a probe for the end of the pool', async () => {
  const pool = new pg.Pool() as pg.Pool & ApplicationPool
  const onEnd = vi.fn()
  whenEnding(pool, onEnd)
  expect(isCopyablePool(observe(pool, () => pool.log('checkout')))).toBe(true)
  expect(onEnd).not.toHaveBeenCalled()
  await pool.end()
  expect(onEnd).toHaveBeenCalledOnce()
})

it.each<[string, Parameters<typeof withConnect>[0]]>([
  ['reports that there is no tenant', (done) => done(new Error('no tenant'))],
  ['rejects', () => Promise.reject(new Error('no tenant'))],
  [
    'throws',
    () => {
      throw new Error('no tenant')
    },
  ],
])('refuses an observed router that %s', (_, connect) => {
  const pool = observe(withConnect(connect))
  expect([isCopyablePool(pool), pool.ending]).toEqual([false, false])
})

it("refuses a proxy that forwards to the current tenant's observed pool", () => {
  const current = observe(new pg.Pool())
  const router = new Proxy(
    {},
    {
      get(_, key) {
        const value = Reflect.get(current, key)
        return typeof value === 'function' && key !== 'constructor' ? value.bind(current) : value
      },
      set: (_, key, value) => Reflect.set(current, key, value),
    },
  )
  expect(isCopyablePool(router)).toBe(false)
})

it.each(['callback', 'promise'])('releases what a router hands to the probe by %s', async (way) => {
  const { promise: released, resolve: release } = Promise.withResolvers<void>()
  const pool = withConnect(async (done) => {
    await Promise.resolve()
    return way === 'callback' ? done(undefined, { release }) : { release }
  })
  expect(isCopyablePool(observe(pool))).toBe(false)
  await released
})
