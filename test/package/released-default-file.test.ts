// @module-tag releases
// @module-tag isolated
/** Up to 0.11.0, a process without a URL used the file that `sqlite:` selects. */
import { connect } from 'holdfast'
import { expect, it, onTestFinished, vi } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { loadRelease } from '../support/package/release.ts'

it('excludes 0.11.0 without a URL if the URL is sqlite:', async () => {
  const released = await loadRelease<{ connect: typeof connect }>('0.11.0', ['index.ts'])
  const home = temporaryFolder('holdfast-home-')
  for (const name of ['HOME', 'LOCALAPPDATA', 'XDG_STATE_HOME']) vi.stubEnv(name, home)
  vi.stubEnv('HOLDFAST_URL', undefined)
  onTestFinished(() => void vi.unstubAllEnvs())
  await using earlier = await released.connect({ ttlMs: 600_000 })
  await using current = await connect('sqlite:', { ttlMs: 600_000 })
  for (const [holder, other] of [
    [earlier, current],
    [current, earlier],
  ] as const) {
    await using _ = await holder.mutex('report').acquire({ timeoutMs: 0 })
    expect(await other.mutex('report').tryAcquire()).toBeNull()
  }
}, 300_000)
