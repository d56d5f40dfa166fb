// @ts-check
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, fstatSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { reaper } from './reaper.mjs'
import { until } from './until.mjs'

/**
 * @typedef {object} Daemon A server process that keeps its port and data when it is started again.
 * @property {number} pid The PID, or 0 while it is stopped.
 * @property {() => string} log Everything that it has logged.
 * @property {(moreArgs?: readonly string[]) => Promise<void>} start Starts it, unless it is
 *   running, and waits until it is ready.
 * @property {() => Promise<void>} stop Shuts it down with SIGTERM.
 * @property {(signal?: NodeJS.Signals) => Promise<void>} kill Ends it, by default with SIGKILL.
 * @property {(how?: 'crash' | 'shutdown') => Promise<void>} restart Kills it (the default) or shuts
 *   it down, and starts it again.
 * @property {() => void} freeze Sends SIGSTOP: its connections stay open, and it does not reply.
 * @property {() => void} thaw Sends SIGCONT.
 */

/**
 * Describes a server without starting it. It logs to `server.log` in `folder`.
 * @param {string} bin
 * @param {readonly string[]} args
 * @param {string} folder
 * @param {(pid: number) => Promise<unknown>} isReady
 * @param {{ everyMs?: number, timeoutMs?: number, uid?: number, gid?: number,
 *   env?: NodeJS.ProcessEnv, detached?: boolean, truncatesLog?: boolean }} [options] How to poll
 *   `isReady`, and how to start the process.
 * @returns {Daemon}
 */
export function daemon(bin, args, folder, isReady, options = {}) {
  const { everyMs = 50, timeoutMs = 90_000, truncatesLog = false, ...spawnOptions } = options
  const logFile = join(folder, 'server.log')
  let logOffset = 0
  /** @type {import('node:child_process').ChildProcess | undefined} */
  let child
  /** @type {Promise<unknown>} */
  let exited

  /** @type {Daemon['start']} */
  const start = async (moreArgs = []) => {
    if (child === undefined) {
      // A pipe would stall the server while a test blocks the event loop.
      const output = openSync(logFile, truncatesLog ? 'w' : 'a')
      logOffset = fstatSync(output).size
      child = spawn(bin, [...args, ...moreArgs], {
        cwd: folder,
        stdio: ['ignore', output, output],
        ...spawnOptions,
      })
      closeSync(output)
      reaper.watchProcess(child)
      // Neither a running server nor a forgotten one keeps this process alive.
      child.unref()
      exited = once(child, 'exit').catch((error) => error)
      const forget = () => void (child = undefined)
      child.once('exit', forget).once('error', forget)
    }
    // Another program that has bound the port may never reply.
    const check = () => Promise.race([isReady(child?.pid ?? 0), exited.then(() => false)])
    await until(() => !child || check(), { what: `${bin} to start`, timeoutMs, everyMs })
    if (child === undefined) {
      const logged = String(readFileSync(logFile).subarray(logOffset)).slice(-3000)
      throw new Error(`${bin} did not start and logged:\n${logged}`, { cause: await exited })
    }
  }

  /** @type {Daemon['kill']} */
  const kill = async (signal = 'SIGKILL') => {
    child?.ref()
    child?.kill(signal)
    // A suspended process cannot shut down. Do not resume it for a crash, or it could serve the
    // requests that arrived in the meantime.
    if (signal === 'SIGTERM') child?.kill('SIGCONT')
    await exited
  }

  return {
    get pid() {
      return child?.pid ?? 0
    },
    log: () => readFileSync(logFile, 'utf8'),
    start,
    stop: () => kill('SIGTERM'),
    kill,
    async restart(how = 'crash') {
      await kill(how === 'crash' ? 'SIGKILL' : 'SIGTERM')
      await start()
    },
    freeze() {
      if (child?.kill('SIGSTOP') && process.platform === 'linux') blockUntilStopped(child.pid ?? 0)
    },
    thaw: () => void child?.kill('SIGCONT'),
  }
}

/**
 * A process stops only once the thread that receives the signal gets the CPU. Until then, its other
 * threads can still reply.
 * @param {number} pid
 */
function blockUntilStopped(pid) {
  const cell = new Int32Array(new SharedArrayBuffer(4))
  for (let waitedMs = 0; !/\) [TZ] /.test(readFileSync(`/proc/${pid}/stat`, 'utf8')); waitedMs++) {
    if (waitedMs === 60_000) throw new Error(`process ${pid} did not stop after SIGSTOP`)
    Atomics.wait(cell, 0, 0, 1)
  }
}
