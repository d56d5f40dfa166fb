// @module-tag releases
/** Every call that takes a callback, through every ending, judged by the callback's own writes. */
import { execFile } from 'node:child_process'
import { cpSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, it } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { root } from '../../support/package/packed.ts'
import { releasePackage } from '../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../support/package/releases.ts'

interface Cell {
  readonly call: string
  readonly ending: string
  /** The callback's writes and the next holder's start, in order. */
  readonly writes: string[]
  readonly signal: 'not aborted' | object
  /** The call's result or error, the events, and the outcomes of jobs. */
  readonly outcome: object
}

interface Table {
  readonly cells: Cell[]
  readonly warnings: string[]
}

const FOLDER = 'test/package/callback-endings'
const RELEASED = {
  name: 'LeaseLostError',
  code: 'HOLDFAST_LEASE_LOST',
  reason: 'released',
}

const titleOf = ({ call, ending }: Cell): string => `${call}: ${ending}`
const wroteLate = ({ writes }: Cell): boolean => writes.at(-1) !== 'next holder'
const byTitle = ({ cells }: Table, pick: (cell: Cell) => unknown): Record<string, unknown> =>
  Object.fromEntries(cells.map((cell) => [titleOf(cell), pick(cell)]))

let release: string

beforeAll(async () => {
  release = temporaryFolder('holdfast-release-')
  const built = await releasePackage(NEWEST_RELEASE)
  for (const file of ['dist', 'package.json']) {
    cpSync(join(built, file), join(release, file), { recursive: true })
  }
  symlinkSync(join(root, 'node_modules'), join(release, 'node_modules'), 'dir')
  // Inside that package, `holdfast` resolves to its own build.
  cpSync(join(root, FOLDER), join(release, FOLDER), { recursive: true })
}, 300_000)

describe('the endings of a callback', () => {
  let before: Table

  async function runTable(cwd: string, place: string): Promise<Table> {
    const args = [`${FOLDER}/table.mjs`, place]
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd })
    return JSON.parse(stdout) as Table
  }

  beforeAll(async () => {
    before = await runTable(release, 'nowhere')
  })

  it('sees the late writes of every call in the newest release', () => {
    const failed = before.cells.filter(({ ending }) => ending === 'a failed Promise.all')
    expect(failed.length).toBeGreaterThanOrEqual(28)
    expect(failed.filter((cell) => !wroteLate(cell))).toEqual([])
  })

  it('has the results, signals and writes of the newest release without abortOnRelease', async () => {
    const table = await runTable(root, 'nowhere')
    expect(byTitle(table, (cell) => cell)).toEqual(byTitle(before, (cell) => cell))
  })

  it.for(['instance', 'call'])(
    'stops late writes and keeps every outcome, with abortOnRelease on the %s',
    async (place) => {
      const table = await runTable(root, place)
      expect(table.cells.filter(wroteLate).map(titleOf)).toEqual([])
      expect(byTitle(table, (cell) => cell)).toEqual(
        byTitle(before, ({ writes, signal, ...rest }) => ({
          ...rest,
          writes: writes.slice(0, writes.indexOf('next holder') + 1),
          signal: signal === 'not aborted' ? RELEASED : signal,
        })),
      )
      expect(table.warnings).toEqual(before.warnings)
    },
  )
})
