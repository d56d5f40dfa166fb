// @module-tag releases
// @module-tag redis
/** Naming a holder and its age must cost nothing for a call that does not wait. */
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { startServer } from '../support/servers/servers.ts'

/** No retry falls within the test. */
const SETTINGS = { commandTimeoutMs: 60_000, requestTimeoutMs: 120_000 }
/** No renewal either. By default, a lease over 10 s would cause a recovery check every 2 s. */
const HOLDER = { ...SETTINGS, ttlMs: 3_600_000, afterFailover: 'grant' } as const
const CALLER = { ...SETTINGS, renew: false }
const CALLS = 20

/** Counts the scripts that Redis ran for each kind of call, until its instance had closed. */
async function countScripts(open: typeof connect): Promise<Record<string, number>> {
  await using server = await startServer()
  await using holder = await open(server.url, HOLDER)
  await holder.mutex('held').acquire()
  const counts: Record<string, number> = {}
  for (const name of ['free', 'held']) {
    const holdfast = await open(server.url, CALLER)
    // The first call loads the scripts.
    await holdfast.mutex('first').run(() => {})
    await server.call('config', 'resetstat')
    for (let call = 0; call < CALLS; call++) {
      const { ran } = await holdfast.mutex(name).tryRun(() => {})
      expect(ran).toBe(name === 'free')
      if (ran) await holdfast.mutex(name).run(() => {}, { timeoutMs: 60_000 })
    }
    await holdfast.close()
    const stats = String(await server.call('info', 'commandstats'))
    const scripts = [...stats.matchAll(/^cmdstat_eval\w*:calls=(\d+)/gm)]
    counts[name] = scripts.reduce((sum, [, calls]) => sum + Number(calls), 0)
  }
  return counts
}

it('sends as many commands as the newest release for a free lock and a skipped tryRun', async () => {
  const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
  const counts = await countScripts(released.connect)
  expect(counts).toEqual({ free: 4 * CALLS, held: CALLS })
  expect(await countScripts(connect)).toEqual(counts)
}, 300_000)
