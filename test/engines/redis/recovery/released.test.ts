// @module-tag redis
// @module-tag releases
import { connect, type Holdfast } from 'holdfast'
import { beforeAll, describe, expect, it } from 'vitest'
import { loadRelease } from '../../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../../support/package/releases.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { TIMEOUTS } from './support.ts'

const OPTIONS = { ...TIMEOUTS, ttlMs: 60_000 }
const WAITS = { ...OPTIONS, afterFailover: 'wait' } as const

async function attempt(connecting: Promise<Holdfast>): Promise<string> {
  await using holdfast = await connecting
  const outcome = await holdfast.mutex('task').tryRun(() => {}, { timeoutMs: 0 })
  return outcome.ran ? 'ran' : outcome.reason
}

describe(`alongside version ${NEWEST_RELEASE}`, () => {
  let released: { connect: typeof connect }
  beforeAll(async () => {
    released = await loadRelease(NEWEST_RELEASE, ['index.ts'])
  })

  it.each([
    ['its default mode', OPTIONS],
    ['wait', WAITS],
  ])(
    'an upgrade from %s starts no pause, and both versions exclude each other',
    async (_, mode) => {
      await using server = await startServer()
      await using old = await released.connect(server.url, mode)
      await old.endRecovery()
      await using current = await connect(server.url, OPTIONS)
      for (const [holder, other] of [
        [old, current],
        [current, old],
      ] as const) {
        const outcome = await holder.mutex('task').run(() => other.mutex('task').tryRun(() => {}), {
          timeoutMs: 0,
        })
        expect(outcome).toMatchObject({ reason: 'held' })
      }
    },
  )

  it('a pause applies to both of its modes', async () => {
    await using server = await startServer()
    await attempt(connect(server.url, OPTIONS))
    await server.restart({ keepData: true })
    expect(await attempt(connect(server.url, OPTIONS))).toBe('recovering')
    expect(await attempt(released.connect(server.url, WAITS))).toBe('recovering')
    expect(await attempt(released.connect(server.url, OPTIONS))).toBe('recovering')
  })

  it.each(['before', 'after'])(
    'its wait mode pauses on a new server, even if a default process arrives %s it',
    async (order) => {
      await using server = await startServer()
      if (order === 'before') expect(await attempt(connect(server.url, OPTIONS))).toBe('ran')
      expect(await attempt(released.connect(server.url, WAITS))).toBe('recovering')
      expect(await attempt(connect(server.url, OPTIONS))).toBe('recovering')
      expect(await attempt(released.connect(server.url, WAITS))).toBe('recovering')
    },
  )
})
