// @module-tag postgresql
import { createHoldfast } from 'holdfast'
import { expect, it } from 'vitest'
import { startPostgres } from '../../../support/servers/postgres.ts'
import { crash, HOUR_MS, openEngine, skipServerPause } from './helpers.ts'

it('returns owned locks to their owners after a crash, once the pause has ended', async () => {
  await using server = await startPostgres()
  await using holdfast = createHoldfast({ engine: openEngine(server.url), ttlMs: HOUR_MS })
  const lock = (name: string, owner = 'ann') => holdfast.mutex(name).ownedBy(owner)
  await lock('released').acquire()
  await lock('released').release()
  const { fence } = await lock('extend').acquire()
  for (const name of ['try', 'wait', 'release']) await lock(name).acquire()
  await holdfast.mutex('short').acquire({ ttlMs: 60_000 })
  await crash(server)
  expect(await lock('try').tryAcquire()).toBeNull()
  const [extending, waiting] = [lock('extend').extend(), lock('wait').acquire()]
  await skipServerPause(server.url)
  expect((await extending)?.fence).toBeGreaterThan(fence)
  await waiting
  expect(await lock('try').tryAcquire()).not.toBeNull()
  expect(await lock('release', 'bob').tryAcquire()).toBeNull()
  expect(await lock('release').release()).toBe(true)
  for (const name of ['release', 'released', 'unrelated']) {
    expect(await lock(name, 'bob').tryAcquire(), name).not.toBeNull()
  }

  await crash(server)
  await skipServerPause(server.url)
  expect(await lock('release').extend()).toBeNull()
  expect(await lock('release', 'bob').extend()).not.toBeNull()
})
