// @module-tag redis
import { connect } from 'holdfast'
import { Semaphore } from 'holdfast/redis-semaphore'
import { Redis } from 'ioredis'
import { expect, it, onTestFinished } from 'vitest'
import { timesRun } from '../../../support/clients/holdfasts.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { TIMEOUTS } from './support.ts'

/** The pause lasts as long as the TTL, so even a slow machine cannot miss it. */
const OPTIONS = { ...TIMEOUTS, ttlMs: 60_000 }

async function restartedServer() {
  const server = await startServer()
  onTestFinished(() => server.stop())
  {
    await using earlier = await connect(server.url, OPTIONS)
    await earlier.mutex('earlier').run(() => {})
  }
  await server.restart({ keepData: true })
  return server
}

it('runs a whole batch of tryRun after a restart, and probes once for all of it', async () => {
  const server = await restartedServer()
  await using holdfast = await connect(server.url, OPTIONS)
  let refusals = 0
  holdfast.on('recovering', () => refusals++)
  const tenants = Array.from({ length: 300 }, (_, id) => id)
  const calls = Promise.all(tenants.map((id) => holdfast.mutex(`tenant:${id}`).tryRun(() => id)))
  await until(() => refusals >= 300, { what: 'the first refusals' })
  // A stalled machine can miss the reply to a probe, and then retries all calls.
  const isQuiet = async (): Promise<boolean> => {
    const [commands, target] = [await timesRun(server, 'evalsha'), refusals + 3]
    await until(() => refusals >= target, { what: 'three probes' })
    return refusals < target + 10 && (await timesRun(server, 'evalsha')) - commands < 15
  }
  await until(isQuiet, { what: 'three probes without other commands' })
  expect(await holdfast.endRecovery()).toBe(true)
  expect(await calls).toEqual(tenants.map((value) => ({ ran: true, value })))
})

it('lets a call of redis-semaphore wait for each permit', async () => {
  const server = await restartedServer()
  const client = new Redis(server.url)
  onTestFinished(() => client.disconnect())
  const options = { lockTimeout: 60_000, acquireAttemptsLimit: 1, refreshInterval: 0 }
  const calls = [1, 2, 3].map(() => new Semaphore(client, 'pool', 2, options).tryAcquire())
  expect(await Promise.race(calls)).toBe(false)
  await using operator = await connect(server.url, { ...OPTIONS, prefix: '' })
  expect(await operator.endRecovery()).toBe(true)
  expect((await Promise.all(calls)).filter(Boolean)).toHaveLength(2)
})
