// @module-tag runtimes
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { obtainNode } from '../../scripts/install/nodes.mjs'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { bundleWithCurrent } from '../support/package/release.ts'

const run = promisify(execFile)

/** Paraguay has stayed at UTC-3 since version 2025a. Earlier data has UTC-4 in July. */
const ZONE = 'America/Asuncion'
const [STALE, CURRENT] = ['22.13.0', '24']

it('runs a daily job once a day through an update and a rollback of real zone data', async () => {
  const program = join(temporaryFolder('holdfast-zone-data-'), 'day.mjs')
  await bundleWithCurrent(join(import.meta.dirname, '../support/jobs/zone-data-day.ts'), program)
  const days: object[] = []
  let history: unknown = null
  for (const [index, node] of [STALE, CURRENT, STALE, STALE].entries()) {
    const args = [program, ZONE, `2025-07-0${index + 1}T00:00Z`, JSON.stringify(history)]
    const { stdout, stderr } = await run(await obtainNode(node), args)
    const day = JSON.parse(stdout)
    history = day.history
    const isLogged = stderr.includes(`time zone data (${day.version})`)
    days.push({ isStale: day.version < '2025a', ticks: day.ticks, isLogged })
  }
  expect(days).toEqual([
    { isStale: true, ticks: ['2025-07-01T13:00:00.000Z'], isLogged: false },
    { isStale: false, ticks: ['2025-07-02T12:00:00.000Z'], isLogged: true },
    { isStale: true, ticks: ['2025-07-03T12:00:00.000Z'], isLogged: true },
    { isStale: true, ticks: ['2025-07-04T13:00:00.000Z'], isLogged: false },
  ])
})
