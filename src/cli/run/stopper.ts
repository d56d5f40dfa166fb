import { machineMs } from '../../system/monotonic.ts'
import { Voice } from './logger.ts'
import { stopAll } from './process/kill-tree.ts'
import { Family, isAlive, type Root } from './process/tree.ts'

/*
 * What the guardian runs: stops the command of a holdfast that was killed, or that is stopped
 * itself and cannot renew its lease.
 */
const [holdfast, pid, start = '', leads, holder = '', grace, lock = '', begun, by, json] =
  process.argv.slice(2)

const voice = new Voice({ json: json === '1', verbose: false, clean: (text) => text })
const name = JSON.stringify(lock)
const root: Root = { pid: Number(pid), start, leads: leads === '1', holder }
/** Holdfast sent SIGTERM already. */
const signalled = begun === '1'

/** The grace began when this process did, or before: its start-up must not come on top. */
function graceLeftMs(): number {
  const sinceStart = Number(grace) - performance.now()
  return by ? Math.min(sinceStart, Number(by) - machineMs()) : sinceStart
}

async function stop(): Promise<void> {
  const who = `holdfast (process ${holdfast})`
  const why = isAlive(Number(holdfast))
    ? `${who} does not ${signalled ? 'end the stop that it began' : 'renew the lease'}`
    : `${who} was killed`
  voice.say('stopping', `lock ${name}: ${why}; the command is stopped.`, { lock })
  // After a SIGTERM of holdfast's the grace runs from that.
  const left = await stopAll(root, signalled ? Number(by) - machineMs() : graceLeftMs(), signalled)
  if (left.length > 0) {
    voice.say('left', `lock ${name}: could not stop the processes ${left.join(', ')}.`, {
      lock,
      pids: left,
    })
  }
}

// Holdfast may have done all there was to do.
if (!signalled || new Family(root).members().length > 0) void stop()
