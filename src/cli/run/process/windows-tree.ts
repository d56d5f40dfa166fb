import type { ChildProcess } from 'node:child_process'
import type { Survivors } from './kill-tree.ts'
import { sendSignal } from './table.ts'
import { listWindowsProcesses, type WindowsProcess } from './windows-table.ts'

/** Each takes up to a second or so, which gives the killed processes time to exit. */
const MAX_SCANS = 6

/**
 * Terminates a command and its descendants, parents first, so that a batch file cannot continue.
 * Windows reuses IDs quickly, so a process counts as a parent only if it is older than the child.
 */
export async function killWindowsTree(
  root: Pick<ChildProcess, 'pid' | 'exitCode' | 'signalCode' | 'spawnfile'>,
  { startedAt, graceMs }: { readonly startedAt: number; readonly graceMs: number },
  list: typeof listWindowsProcesses = listWindowsProcesses,
  kill: (pid: number) => void = (pid) => sendSignal(pid, 'SIGKILL'),
): Promise<Survivors> {
  const killed = new Map<number, WindowsProcess & { readonly killedAt: number }>()
  let older: ReadonlySet<number> | undefined
  let isUncertain = false
  // Until Node reports the exit, it holds a handle that keeps the ID from being reused.
  const liveRoot = () => (root.exitCode === null && root.signalCode === null ? root.pid : undefined)
  // A slow scan must not let a program outlive its lease. Killing only cmd.exe would stop no work.
  const deadline = setTimeout(() => {
    const pid = liveRoot()
    if (pid === undefined || /cmd\.exe$/i.test(root.spawnfile)) return
    kill(pid)
    killed.set(pid, { pid, parentPid: process.pid, createdAt: startedAt, killedAt: Date.now() })
    // Children that end with it may leave orphans that cannot be traced.
    isUncertain = true
  }, graceMs)
  for (let scan = 1; ; scan++) {
    // Scan before killing, because a process whose parent is gone can no longer be traced.
    const table = await list()
    clearTimeout(deadline)
    const rootPid = liveRoot()
    if (table === undefined || (killed.size === 0 && !table.some(({ pid }) => pid === rootPid))) {
      if (rootPid !== undefined) kill(rootPid)
      const hasChildren = table?.some(({ parentPid }) => parentPid === root.pid) ?? true
      return { pids: [], isUncertain: hasChildren }
    }
    const isMember = new Map<number, boolean>()
    for (const entry of table) {
      const { pid, parentPid, createdAt } = entry
      const known = killed.get(pid)
      const wasKilled =
        known?.parentPid === parentPid && (scan === 1 || known.createdAt === createdAt)
      let belongs = wasKilled || pid === rootPid || isMember.get(parentPid)
      const parent = killed.get(parentPid)
      if (belongs === undefined && parent !== undefined) {
        // Its parent is gone. It may have been started between the last scan and the kill.
        belongs = parent.createdAt <= createdAt && createdAt <= parent.killedAt
        isUncertain ||= !belongs && older?.has(pid) === false
      }
      isMember.set(pid, belongs === true)
      if (!belongs || wasKilled) continue
      kill(pid)
      killed.set(pid, { ...entry, killedAt: Date.now() })
    }
    older ??= new Set(isMember.keys())
    const pids = [...isMember.keys()].filter((pid) => isMember.get(pid))
    if (pids.length === 0 || scan === MAX_SCANS) return { pids, isUncertain }
  }
}
