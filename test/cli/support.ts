import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { cacheFolder } from '../../scripts/servers/obtain.mjs'
import { runCli } from '../../src/cli/dispatcher.ts'
import { reaper } from '../support/servers/reaper.ts'
import { until as untilSoon } from '../support/until.ts'

const path = (file: string): string => fileURLToPath(new URL(`../../${file}`, import.meta.url))

export const root: string = path('.')
export const main: string = path('dist/cli/main.js')

export interface Result {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  readonly out: string
  readonly err: string
}

/** Waits for a condition, with a long timeout because processes are slow on a busy machine. */
export const until: typeof untilSoon = async (condition, options) => {
  return await untilSoon(condition, { timeoutMs: 60_000, ...options })
}

/** A running program. An environment variable marks it and all of its descendants. */
export class Run {
  readonly child: ChildProcess
  readonly #mark = `HOLDFAST_TEST_MARK=${randomUUID()}`
  readonly #ended: Promise<unknown[]>
  readonly #out: Buffer[] = []
  err = ''

  constructor(
    program: string,
    args: readonly string[],
    { cwd, env }: { cwd: string; env: NodeJS.ProcessEnv },
  ) {
    const inherited = { ...process.env }
    for (const name of [
      'HOLDFAST_URL',
      'HOLDFAST_WITHIN',
      'HOLDFAST_HELD',
      'NO_COLOR',
      'CI',
      'NODE_OPTIONS',
    ]) {
      delete inherited[name]
    }
    // `_` would name nohup if the tests run under it.
    delete inherited['_']
    const [name = '', value] = this.#mark.split('=')
    this.child = spawn(program, args, { cwd, env: { ...inherited, [name]: value, ...env } })
    reaper.watchProcess(this.child)
    this.child.stdin?.on('error', () => {})
    this.child.stdout?.on('data', (text: Buffer) => this.#out.push(text))
    this.child.stderr?.on('data', (text: Buffer) => {
      this.err += text.toString()
    })
    this.#ended = once(this.child, 'close')
  }

  get pid(): number {
    return Number(this.child.pid)
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#out)
  }

  get out(): string {
    return this.bytes.toString()
  }

  kill(signal: NodeJS.Signals): void {
    process.kill(this.pid, signal)
  }

  type(keys: string): void {
    this.child.stdin?.write(keys)
  }

  async end(): Promise<Result> {
    await this.#ended
    const { exitCode: code, signalCode: signal } = this.child
    return { code, signal, out: this.out, err: this.err }
  }

  /** PIDs of the live processes that this run started, directly or indirectly. */
  processes(): number[] {
    return readdirSync('/proc')
      .filter((name) => /^\d+$/.test(name))
      .filter((pid) => read(`/proc/${pid}/environ`).includes(this.#mark))
      .filter((pid) => !/^State:\s+Z/m.test(read(`/proc/${pid}/status`)))
      .map(Number)
  }
}

/** Reads a file, or returns an empty string if it does not exist. */
export function read(file: string): string {
  try {
    return readFileSync(file, 'utf8')
  } catch {
    return ''
  }
}

/** A stream that keeps what is written to it. */
class Text extends Writable {
  text = ''

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.text += chunk.toString()
    done()
  }
}

/** Temporary directories for the files and the SQLite database of one test. */
export class CliSandbox {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'holdfast-cli-'))
  /**
   * The directory of the SQLite database. It is on a mount, which avoids the warning about
   * container-local files. The path is short because 40-column terminals display it.
   */
  readonly state: string = existsSync('/dev/shm') ? mkdtempSync('/dev/shm/h-') : this.folder
  readonly #runs: Run[] = []
  /** The engine URL. Defaults to the SQLite database in `state`. */
  url: string | undefined

  constructor() {
    reaper.watchFolder(this.folder)
    reaper.watchFolder(this.state)
  }

  /**
   * Runs the CLI in this process, at a hundredth of the cost of spawning it. Use it for commands
   * that print a result and exit; other tests cover the built CLI.
   */
  async runInProcess(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Result> {
    const [out, err] = [new Text(), new Text()]
    const url = this.url ?? `sqlite:${join(this.state, 'holdfast/locks.db')}`
    const streams = { stdout: out as unknown as NodeJS.WriteStream, stderr: err }
    const code = await runCli(args, { ...streams, env: { HOLDFAST_URL: url, ...env } })
    return { code, signal: null, out: out.text, err: err.text }
  }

  /** Runs the built command line. */
  holdfast(args: readonly string[], env: NodeJS.ProcessEnv = {}): Run {
    return this.run(process.execPath, [main, ...args], env)
  }

  /** To run a program without a URL, pass `HOLDFAST_URL: undefined`. */
  run(program: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Run {
    const home = { XDG_STATE_HOME: this.state, XDG_CACHE_HOME: cacheFolder(), HOME: this.folder }
    const own = { ...home, HOLDFAST_URL: this.url ?? 'sqlite:' }
    const run = new Run(program, args, { cwd: this.folder, env: { ...own, ...env } })
    this.#runs.push(run)
    return run
  }

  /** Runs a shell command in an 80-column terminal. Send input with `type`. */
  terminal(line: string, env: NodeJS.ProcessEnv = {}): Run {
    const command = `stty cols 80 rows 24; ${line}`
    const args = ['--quiet', '--return', '--command', command, '/dev/null']
    return this.run('script', args, { TERM: 'xterm-256color', SHELL: '/bin/bash', ...env })
  }

  file(name: string): string {
    return join(this.folder, name)
  }

  read(name: string): string {
    return read(this.file(name))
  }

  has(name: string): boolean {
    return existsSync(this.file(name))
  }

  /** Kills the remaining processes and removes the directories. */
  dispose(): void {
    for (const run of this.#runs) {
      run.child.kill('SIGKILL')
      // Descendants can only be found through /proc.
      for (const pid of process.platform === 'linux' ? run.processes() : []) {
        try {
          process.kill(pid, 'SIGKILL')
        } catch {
          // The process has already exited.
        }
      }
    }
    for (const folder of [this.folder, this.state]) {
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    }
  }
}

/** Whether a process is running and is not a zombie. */
export function isAlive(pid: number): boolean {
  const state = /^State:\s+(\w)/m.exec(read(`/proc/${pid}/status`))?.[1]
  return state !== undefined && state !== 'Z' && state !== 'X'
}
