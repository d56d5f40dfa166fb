import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { reaper } from './reaper.ts'
import { until } from './until.ts'

/** A server process that keeps its port and data when it is started again. */
export interface Daemon {
  /** The PID, or 0 while it is stopped. */
  readonly pid: number
  /** Everything that it has logged. */
  log(): string
  /** Starts it, unless it is running, and waits until it accepts connections. */
  start(): Promise<void>
  /** Shuts it down cleanly. */
  stop(): Promise<void>
  /** Crashes it with SIGKILL. */
  kill(): Promise<void>
  /** Stops it, by default with a crash, and starts it again. */
  restart(how?: 'crash' | 'shutdown'): Promise<void>
  /** Sends SIGSTOP: its connections stay open, and it does not reply. */
  freeze(): void
  /** Sends SIGCONT. */
  thaw(): void
}

/** Describes a server without starting it. It logs to a file in `folder`. */
export function daemon(
  bin: string,
  args: readonly string[],
  folder: string,
  isReady: () => Promise<unknown>,
): Daemon {
  const logFile = join(folder, 'log')
  const log = () => readFileSync(logFile, 'utf8')
  let child: ChildProcess | undefined
  const start = async () => {
    if (child === undefined) {
      // A pipe would stall the server while a test blocks the event loop.
      const output = openSync(logFile, 'a')
      child = spawn(bin, args, { cwd: folder, stdio: ['ignore', output, output] })
      closeSync(output)
      reaper.watchProcess(child)
      child.once('exit', () => {
        child = undefined
      })
    }
    const options = { what: `${bin} to start`, timeoutMs: 90_000, everyMs: 50 }
    await until(async () => child === undefined || (await isReady()), options)
    if (child === undefined) throw new Error(`${bin} exited:\n${log().slice(-3000)}`)
  }
  const end = async (signal: NodeJS.Signals) => {
    if (child === undefined) return
    const exit = once(child, 'exit')
    child.kill(signal)
    child.kill('SIGCONT')
    await exit
  }
  return {
    get pid() {
      return child?.pid ?? 0
    },
    log,
    start,
    stop: () => end('SIGTERM'),
    kill: () => end('SIGKILL'),
    async restart(how = 'crash') {
      await end(how === 'crash' ? 'SIGKILL' : 'SIGTERM')
      await start()
    },
    freeze: () => void child?.kill('SIGSTOP'),
    thaw: () => void child?.kill('SIGCONT'),
  }
}
