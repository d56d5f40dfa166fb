import { spawnSync } from 'node:child_process'
import { listProcesses, sendSignal } from '../../../src/cli/run/process/table.ts'
import type { Relayed } from '../../support/network/relayed.ts'
import type { Job, StartOptions } from './job.ts'

/** A way to end a running job. */
export interface Ending {
  readonly place?: StartOptions['place']
  readonly flags?: string
  readonly tags?: readonly string[]
  readonly end: (job: Job, relay: Relayed) => unknown
}

export const CTRL_C = '\u0003'

const terminate = (job: Job) => sendSignal(job.pid, 'SIGTERM')
const interrupt = (job: Job) => job.run.type(CTRL_C)

const twice = (signal: (job: Job) => unknown) => async (job: Job) => {
  signal(job)
  await job.writes(15)
  signal(job)
}

/** Signals like systemd: the main process first, then the others in turn. */
export function terminateAll(job: Job): void {
  const table = listProcesses()
  const family = (pid: number): number[] => [
    pid,
    ...table.filter(({ parentPid }) => parentPid === pid).flatMap((child) => family(child.pid)),
  ]
  spawnSync('/bin/sh', ['-c', `kill ${family(job.pid).join(' ')}`])
}

export const ENDINGS = {
  SIGTERM: { end: terminate },
  'two SIGTERMs': { end: twice(terminate) },
  'SIGTERM to the group': { end: (job) => process.kill(-job.pid, 'SIGTERM') },
  'SIGTERM to every process': { end: terminateAll },
  'SIGTERM to PID 1': { place: 'container', tags: ['root'], end: terminate },
  'Ctrl-C': { place: 'terminal', end: interrupt },
  'two Ctrl-Cs': { place: 'terminal', end: twice(interrupt) },
  'a hang-up': { place: 'terminal', end: (job) => job.run.kill('SIGKILL') },
  'SIGTERM to the wrapper': {
    // The worker finishes within this time, even on a busy machine.
    flags: '--ttl 10m --grace 5m',
    end: (job) => process.kill(job.childOf(job.pid), 'SIGTERM'),
  },
  'SIGKILL to the wrapper': { end: (job) => process.kill(job.childOf(job.pid), 'SIGKILL') },
  'a lost lease': {
    flags: '--ttl 10 --grace 3',
    async end(job, relay) {
      relay.connectMs = 600_000
      relay.dropConnections()
      await job.exited()
    },
  },
  '--max-hold': { flags: '--max-hold 10 --grace 3', end: (job) => job.exited() },
} satisfies Record<string, Ending>
