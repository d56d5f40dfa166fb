import { fork } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { temporaryFolder } from '../../../../scripts/servers/reaper.mjs'
import { reaper } from '../../../support/servers/reaper.ts'
import { SetClock } from '../clock-shim.ts'
import type { History, Night } from './night.ts'

/** Plays a night in a process with its own wall clock, because ticks follow the engine's clock. */
export async function runNight(night: Night): Promise<History> {
  const folder = temporaryFolder('holdfast-readme-')
  // Under root, PostgreSQL runs as another user, and must read the clock's file.
  chmodSync(folder, 0o755)
  const clock = new SetClock(folder, 'night')
  const child = fork(new URL('night.ts', import.meta.url), [JSON.stringify(night), folder], {
    env: { ...process.env, ...(await clock.environment()) },
    execArgv: ['--no-warnings'],
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  })
  reaper.watchProcess(child)
  let history: History | undefined
  let errors = ''
  child.stderr!.on('data', (chunk) => (errors += chunk))
  child.on('message', (message: { stepMs: number } | { history: History }) => {
    if ('history' in message) history = message.history
    else {
      clock.step(message.stepMs)
      child.send('stepped')
    }
  })
  await once(child, 'close')
  if (history === undefined) throw new Error(`The night could not be completed:\n${errors}`)
  return history
}
