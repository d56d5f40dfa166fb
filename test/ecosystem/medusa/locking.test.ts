// @module-tag medusa
// @module-tag redis
import { createRequire } from 'node:module'
import { connect } from 'holdfast'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers.ts'

const require = createRequire(import.meta.url)
const TAKEN = { code: 'HOLDFAST_ACQUIRE_TIMEOUT' }
process.env['MEDUSA_DISABLE_TELEMETRY'] = 'true'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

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
  await expect(locking.acquire('cart', { ownerId: 'other' })).rejects.toMatchObject(TAKEN)
  await expect(locking.execute('cart', async () => 1, { timeout: 0 })).rejects.toMatchObject(TAKEN)
  await locking.acquire('cart', { ownerId: 'flow', expire: 600 })
  expect((await holdfast.inspect('cart'))?.holders[0]?.ttlMs).toBeGreaterThan(60_000)
  expect([
    await locking.release('cart'),
    await locking.release('cart', { ownerId: 'other' }),
  ]).toEqual([false, false])
  expect(await locking.release('cart', { ownerId: 'flow' })).toBe(true)
})

it('excludes callers without an owner, and releases all locks of one owner', async () => {
  const { holdfast, locking } = await boot()
  await locking.acquire('anonymous')
  await expect(locking.acquire('anonymous')).rejects.toMatchObject(TAKEN)
  await locking.acquire(['x', 'y'], { ownerId: 'flow' })
  await locking.releaseAll({ ownerId: 'flow' })
  expect((await holdfast.list()).names).toEqual(['anonymous'])
  expect(await locking.release('anonymous')).toBe(true)
})
