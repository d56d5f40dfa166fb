import { expect, it, onTestFinished, vi } from 'vitest'
import { killWindowsTree } from './windows-tree.ts'

type Row = readonly [pid: number, parentPid: number, createdAt: number]

const SYSTEM: Row = [4, 0, 0]
const ROOT: Row = [100, 8, 1000]
/** After every kill. */
const LATER = Date.now() + 86_400_000
const TIMES = { startedAt: 999, graceMs: 5000 }

/** Each scan returns the next table, oldest process first. The last table repeats. */
async function stop(
  tables: readonly (readonly Row[] | undefined)[],
  exitCode: number | null = null,
) {
  const killed: number[] = []
  const root = { pid: 100, exitCode, signalCode: null, spawnfile: 'job.exe' }
  let scans = 0
  const list = async () => {
    if (killed.includes(100) && !tables.at(-1)?.includes(ROOT)) root.exitCode = 1
    const rows = tables[Math.min(scans++, tables.length - 1)]
    return rows?.map(([pid, parentPid, createdAt]) => ({ pid, parentPid, createdAt }))
  }
  return { ...(await killWindowsTree(root, TIMES, list, (pid) => killed.push(pid))), killed }
}

const stopped = (...killed: number[]) => ({ killed, pids: [], isUncertain: false })

it('kills parents before their children', async () => {
  const table: Row[] = [SYSTEM, ROOT, [300, 100, 1001], [12, 4, 1002], [200, 300, 1003]]
  expect(await stop([table, [SYSTEM]])).toEqual(stopped(100, 300, 200))
})

it('spares an orphan whose parent had the same ID', async () => {
  const orphans: Row[] = [
    [40, 100, 500],
    [44, 40, 500],
  ]
  expect(await stop([[...orphans, ROOT], orphans])).toEqual(stopped(100))
})

it("spares a process that got a killed one's ID, and its children", async () => {
  const reused: Row[] = [
    [100, 4, LATER],
    [200, 100, LATER],
    [204, 200, LATER],
  ]
  expect(
    await stop([
      [SYSTEM, ROOT, [200, 100, 1001]],
      [SYSTEM, ...reused],
    ]),
  ).toEqual(stopped(100, 200))
})

it('kills a child that started between the scan and the kill', async () => {
  const late: Row[] = [
    [200, 100, 2000],
    [204, 200, 2001],
  ]
  expect(await stop([[ROOT], late, [SYSTEM]])).toEqual(stopped(100, 200, 204))
})

it('only warns about a new orphan of unknown origin', async () => {
  expect(await stop([[ROOT], [[200, 100, LATER]]])).toEqual({ ...stopped(100), isUncertain: true })
})

it('kills nothing if the command exited during the first scan', async () => {
  expect(await stop([[SYSTEM, ROOT]], 0)).toEqual(stopped())
  expect(await stop([[ROOT, [200, 100, 1001]]], 0)).toEqual({ ...stopped(), isUncertain: true })
})

it('reports a process that cannot be killed', async () => {
  const elevated: Row = [200, 100, 1001]
  expect(await stop([[ROOT, elevated], [elevated]])).toEqual({ ...stopped(100, 200), pids: [200] })
})

it('kills only the command, and warns, without a process table', async () => {
  expect(await stop([undefined])).toEqual({ ...stopped(100), isUncertain: true })
})

it.each([
  ['job.exe', 'lists it', [100], true],
  ['job.exe', 'misses it', [100], true],
  ['cmd.exe', 'lists it', [], false],
])('stops %s and its child if a slow scan %s', async (spawnfile, scan, early, isUncertain) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const root = { pid: 100, exitCode: null as number | null, signalCode: null, spawnfile }
  const killed: number[] = []
  const rows = [
    { pid: 40, parentPid: 100, createdAt: 500 },
    { pid: 100, parentPid: process.pid, createdAt: 1000 },
    { pid: 200, parentPid: 100, createdAt: 1001 },
  ]
  const list = async () => {
    if (killed.length > 0) return rows.filter(({ pid }) => !killed.includes(pid))
    await vi.advanceTimersByTimeAsync(TIMES.graceMs)
    expect(killed).toEqual(early)
    if (killed.length > 0) root.exitCode = 1
    return rows.filter(({ pid }) => pid !== 100 || scan === 'lists it')
  }
  const survivors = await killWindowsTree(root, TIMES, list, (pid) => killed.push(pid))
  expect({ ...survivors, killed }).toEqual({ ...stopped(100, 200), isUncertain })
})
