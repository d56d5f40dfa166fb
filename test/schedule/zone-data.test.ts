// @module-tag runtimes
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { obtainNode } from '../../scripts/install/nodes.mjs'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { bundleWithCurrent } from '../support/package/release.ts'

const run = promisify(execFile)

/** British Columbia stays at UTC-7 since version 2026b. Earlier data has UTC-8 in December. */
const ZONE = 'America/Vancouver'
const [STALE, CURRENT] = ['26.1.0', '26']

it('runs a daily job once a day through an update and a rollback of real zone data', async () => {
  const program = join(temporaryFolder('holdfast-zone-data-'), 'day.mjs')
  await bundleWithCurrent(join(import.meta.dirname, '../support/jobs/zone-data-day.ts'), program)
  const days: object[] = []
  let history: unknown = null
  for (const [index, node] of [STALE, CURRENT, STALE, STALE].entries()) {
    const args = [program, ZONE, `2026-12-0${index + 1}T00:00Z`, JSON.stringify(history)]
    const { stdout, stderr } = await run(await obtainNode(node), args)
    const day = JSON.parse(stdout)
    history = day.history
    const isLogged = stderr.includes(`time zone data (${day.version})`)
    days.push({ isStale: day.version < '2026b', ticks: day.ticks, isLogged })
  }
  expect(days).toEqual([
    { isStale: true, ticks: ['2026-12-01T17:00:00.000Z'], isLogged: false },
    { isStale: false, ticks: ['2026-12-02T16:00:00.000Z'], isLogged: true },
    { isStale: true, ticks: ['2026-12-03T16:00:00.000Z'], isLogged: true },
    { isStale: true, ticks: ['2026-12-04T17:00:00.000Z'], isLogged: false },
  ])
})
