// @module-tag full
// @module-tag medusa
// @module-tag redis
import { createRequire } from 'node:module'
import { AcquireTimeoutError, connect } from 'holdfast'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'

const require = createRequire(import.meta.url)
process.env['MEDUSA_DISABLE_TELEMETRY'] = 'true'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

/** The error that Medusa's Redis provider rejects with. */
function conflict(message: string): object {
  const { MedusaError } = require('@medusajs/framework/utils')
  const isConflict = (error: Error & { type?: string }) =>
    MedusaError.isMedusaError(error) && error.type === MedusaError.Types.CONFLICT
  return expect.toSatisfy((error) => isConflict(error) && error.message === message)
}

/** Boots Medusa's own Locking Module with the example as its provider, on a new connection. */
async function boot() {
  const { MedusaModule } = require('@medusajs/framework/modules-sdk')
  const provider = require.resolve('../../../examples/medusa/provider.mjs')
  const holdfast = await connect(server.url, { commandTimeoutMs: 20_000 })
  onTestFinished(() => holdfast.close())
  MedusaModule.clearInstances()
  const resolve = require.resolve('@medusajs/locking')
  const providers = [{ resolve: provider, id: 'holdfast', is_default: true }]
  const { locking } = await MedusaModule.bootstrap({
    moduleKey: 'locking',
    defaultPath: resolve,
    declaration: { scope: 'internal', resolve, options: { holdfast, providers } },
  })
  return { holdfast, locking }
}

it('executes jobs one at a time, whatever the order of their keys', async () => {
  const [one, two] = [await boot(), await boot()]
  let stock = 40
  const sell = async () => {
    const before = stock
    await new Promise((resolve) => setTimeout(resolve, 2))
    stock = before - 1
  }
  await Promise.all(
    Array.from({ length: 20 }).flatMap(() => [
      one.locking.execute(['a', 'b', 'a'], sell, { timeout: 60 }),
      two.locking.execute(['b', 'a'], sell, { timeout: 60 }),
    ]),
  )
  expect(stock).toBe(0)
  expect(await one.locking.execute([], async () => 'ran')).toBe('ran')
})

it('lets another server extend and release the lock of a workflow', async () => {
  const [first, { holdfast, locking }] = [await boot(), await boot()]
  await first.locking.acquire('cart', { ownerId: 'flow', expire: 60 })
  await first.holdfast.close()
  await expect(locking.acquire('cart', { ownerId: 'other' })).rejects.toEqual(
    conflict('Failed to acquire lock for key "cart"'),
  )
  await expect(locking.execute('cart', async () => 1, { timeout: 5 })).rejects.toEqual(
    conflict('Timed-out acquiring lock.'),
  )
  await locking.acquire('cart', { ownerId: 'flow', expire: 600 })
  expect((await holdfast.inspect('cart'))?.holders[0]?.ttlMs).toBeGreaterThan(60_000)
  expect([
    await locking.release('cart'),
    await locking.release('cart', { ownerId: 'other' }),
  ]).toEqual([false, false])
  expect(await locking.release('cart', { ownerId: 'flow' })).toBe(true)
})

it('waits for the owner to release with awaitQueue', async () => {
  const { holdfast, locking } = await boot()
  await locking.acquire('order', { ownerId: 'first' })
  const waiting = locking.acquire('order', { ownerId: 'second', awaitQueue: true })
  await until(async () => (await holdfast.inspect('order'))?.waiting, { what: 'the waiter' })
  await locking.release('order', { ownerId: 'first' })
  await waiting
  expect(await locking.release('order', { ownerId: 'second' })).toBe(true)
})

it("does not report a timeout inside a job as the job's own conflict", async () => {
  const { locking } = await boot()
  const error = new AcquireTimeoutError('inner', 0, {})
  await expect(locking.execute('outer', () => Promise.reject(error))).rejects.toBe(error)
})

it('excludes callers without an owner, and releases all locks of one owner', async () => {
  const { holdfast, locking } = await boot()
  await locking.acquire('anonymous')
  await expect(locking.acquire('anonymous')).rejects.toEqual(
    conflict('Failed to acquire lock for key "anonymous"'),
  )
  await locking.acquire(['x', 'y'], { ownerId: 'flow' })
  await locking.releaseAll({ ownerId: 'flow' })
  expect((await holdfast.list()).names).toEqual(['anonymous'])
  expect(await locking.release('anonymous')).toBe(true)
})
