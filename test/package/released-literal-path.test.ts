// @module-tag releases
// @module-tag posix
// @module-tag isolated
/** Up to 0.12.0, a path with a literal `~` or parameter was used if its file existed. */
import { symlinkSync } from 'node:fs'
import { resolve } from 'node:path'
import { connect } from 'holdfast'
import { connectSqlite } from 'holdfast/sqlite'
import { expect, it, onTestFinished, vi } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { loadRelease } from '../support/package/release.ts'

function followRemedy(message: string): string {
  const [, url] = /give every process "(.*)"/.exec(message) ?? []
  if (url !== undefined) return url
  symlinkSync(/symbolic link to "(.*)"/.exec(message)?.[1] as string, 'link.db')
  return `sqlite:${resolve('link.db')}`
}

it.each(['~/locks.db', '$HOME/locks.db', 'locks.db?mode=rwc', 'locks.db?commandTimeoutMs=900'])(
  'the remedy for %s excludes 0.12.0, and keeps its results',
  async (path) => {
    const released = await loadRelease<{ connect: typeof connect }>('0.12.0', ['index.ts'])
    const previous = process.cwd()
    process.chdir(temporaryFolder('holdfast-literal-'))
    onTestFinished(() => process.chdir(previous))
    using _warnings = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    await (await connectSqlite(`./${path}`)).close()
    await using earlier = await released.connect(`sqlite:${path}`)
    await earlier.once('invoice', () => 'sent')

    const refusal = await connect(`sqlite:${path}`).catch((error: unknown) => error)
    expect(refusal).toBeInstanceOf(RangeError)
    await using current = await connect(followRemedy((refusal as Error).message))
    expect(await current.once('invoice', () => 'sent again')).toBe('sent')
    for (const [holder, other] of [
      [earlier, current],
      [current, earlier],
    ] as const) {
      await using _ = await holder.mutex('report').acquire({ timeoutMs: 0 })
      expect(await other.mutex('report').tryAcquire()).toBeNull()
    }
  },
  300_000,
)
