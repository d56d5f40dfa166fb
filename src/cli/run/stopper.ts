import { machineMs } from '../../system/monotonic.ts'
import { closeHungUpTerminal } from '../terminal/hangup.ts'
import { Logger, logSurvivors } from './logger.ts'
import { killTree } from './process/kill-tree.ts'
import { isAlive } from './process/table.ts'
import { ProcessTree, type TreeRoot } from './process/tree.ts'

// The program that the watchdog (guardian.sh) runs to stop the command.

const [holdfastPid, pid, startTime = '', isLeader, holder = '', ...rest] = process.argv.slice(2)
const [graceMs, lock = '', stopping, killAt, json] = rest
const root: TreeRoot = { pid: Number(pid), startTime, isGroupLeader: isLeader === '1', holder }
const tree = new ProcessTree(root)
const sigtermSent = stopping === '1'

function remainingGraceMs(): number {
  if (sigtermSent) return Number(killAt) - machineMs()
  // This process's start-up time counts against the grace period.
  const remainingMs = Number(graceMs) - performance.now()
  return killAt ? Math.min(remainingMs, Number(killAt) - machineMs()) : remainingMs
}

async function stop(): Promise<void> {
  const logger = new Logger({ json: json === '1' })
  const subject = `lock ${JSON.stringify(lock)}: holdfast (process ${holdfastPid})`
  const reason = isAlive(Number(holdfastPid))
    ? sigtermSent
      ? 'stopped responding during shutdown'
      : 'is no longer renewing the lease'
    : 'was killed'
  logger.error('stopping', `${subject} ${reason}; stopping the command.`, { lock })
  logSurvivors(logger, lock, await killTree(tree, remainingGraceMs(), sigtermSent))
}

process.on('exit', closeHungUpTerminal)
// Log nothing if holdfast has already stopped every process.
if (!sigtermSent || tree.members().length > 0) void stop()
