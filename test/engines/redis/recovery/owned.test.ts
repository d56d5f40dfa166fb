// @module-tag redis
import type { Engine, Holdfast } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { queueEntry } from '../../../../src/testing/contract/steps.ts'
import { startProxy } from '../../../support/network/proxy.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { endFirstPause, HOUR_MS, promote, protectedClient } from './support.ts'

/** A longer extension would wait for its own span after a failover. */
const SHORT = { ttlMs: 10_000 }

const lock = (holdfast: Holdfast, name: string) =>
  holdfast.mutex(name, { ttlMs: HOUR_MS }).ownedBy('ann')

it('keeps an owned lock through a promotion, and does not restore a released one', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using exited = await protectedClient(server.url)
  await using first = await protectedClient(server.url)
  await using second = await protectedClient(server.url)
  const { fence } = await lock(exited, 'kept').acquire()
  await exited.close()
  await lock(first, 'released').acquire()
  await lock(second, 'released').release()
  await promote(server)
  expect(await lock(first, 'kept').extend(SHORT)).toMatchObject({ fence })
  await second.mutex('released').acquire({ timeoutMs: 60_000 })
})

it('restores owned locks after an empty restart, as another process left them', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using first = await protectedClient(server.url)
  await using second = await protectedClient(server.url)
  await lock(first, 'released').acquire()
  await lock(first, 'short').acquire({ ttlMs: 60_000 })
  const { fence } = await lock(first, 'extended').acquire()
  await lock(second, 'released').release()
  await lock(second, 'extended').extend({ ttlMs: 24 * HOUR_MS })
  await second.close()
  // Each heartbeat checks the locks that the process knows, with the time that they have left.
  const renew = vi.spyOn(first.engine, 'renew')
  const isUpToDate = ([entries]: Parameters<Engine['renew']>) =>
    entries.length === 2 && entries.some(({ ttlMs }) => ttlMs > HOUR_MS)
  await until(() => renew.mock.calls.some(isUpToDate), { what: 'a heartbeat', timeoutMs: 30_000 })
  await server.restart({ keepData: false })

  await using third = await protectedClient(server.url)
  const restored = await lock(third, 'extended').extend(SHORT)
  expect(restored?.fence).toBe(fence)
  expect(restored?.remainingMs).toBeGreaterThan(23 * HOUR_MS)
  expect(await lock(third, 'short').release()).toBe(true)
  expect((await third.inspect('released'))?.holders ?? []).toEqual([])
})

it('repeats a release that the acquiring process missed before an empty restart', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using first = await protectedClient(server.url)
  await using second = await protectedClient(server.url)
  await lock(first, 'released').acquire()
  await lock(first, 'again').acquire()
  await lock(first, 'forced').acquire()
  // No heartbeat reveals the releases, however long the restart takes to begin.
  vi.spyOn(first.engine, 'renew').mockResolvedValue([])
  await lock(second, 'released').release()
  await lock(second, 'again').release()
  await second.forceRelease('forced')
  const { fence } = await lock(second, 'again').acquire()
  await server.restart({ keepData: false })

  await second.mutex('released').acquire({ timeoutMs: 40_000, throughOutages: true })
  await second.mutex('forced').acquire({ timeoutMs: 40_000, throughOutages: true })
  expect(await lock(second, 'again').extend(SHORT)).toMatchObject({ fence })
})

it('does not report an owner as the holder if its release was lost', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using web = await protectedClient(server.url)
  await using proxy = await startProxy({ targetPort: server.port })
  await using worker = await protectedClient(proxy.url)
  await lock(web, 'a').acquire()
  const { identity = '' } = (await web.inspect('a'))?.holders[0] ?? {}
  await server.call('save')
  await lock(web, 'a').release()
  // Nothing repeats the release.
  await web.close()
  const bob = await worker.mutex('a').acquire({ ttlMs: HOUR_MS })
  await proxy.refuse()
  await server.kill()
  await server.start()

  await using next = await protectedClient(server.url)
  const ann = lock(next, 'a')
  const recovery = { scope: 'server' }
  expect(await next.inspect('a')).toMatchObject({ holders: [{ identity }], recovery })
  expect(await ann.tryAcquire()).toBeNull()
  await expect(ann.acquire({ timeoutMs: 0 })).rejects.toMatchObject({ recovery })
  // The engine also refuses, for a call that listed the holder before the failover.
  const statuses = await next.engine.renew([queueEntry('a', { identity, ttlMs: 1 })])
  expect(statuses).toMatchObject([{ state: 'absent', recovery }])
  const [extended, released] = [ann.extend(SHORT), ann.release()]
  await proxy.accept()
  await bob.renew()
  expect([await extended, await released, bob.held]).toEqual([null, false, true])
})

it('restores an owned lock that was acquired again after a failed release', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using holdfast = await protectedClient(server.url)
  await lock(holdfast, 'a').acquire()
  await server.call('acl', 'setuser', 'default', '-del')
  await expect(lock(holdfast, 'a').release()).rejects.toMatchObject({
    code: 'HOLDFAST_ENGINE_FAILED',
  })
  await server.call('acl', 'setuser', 'default', '+del')
  await lock(holdfast, 'a').acquire()
  await server.restart({ keepData: false })
  await until(() => server.call('exists', 'holdfast:a'), { what: 'a reclaim', timeoutMs: 20_000 })
})
