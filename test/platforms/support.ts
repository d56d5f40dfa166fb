// The platform tests run the built package in real processes. Vitest runs them with the other
// tests. CI runs them on macOS and Windows with `node --test`, so they import only Node's modules,
// and use `node:assert`.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { until } from '../../scripts/servers/until.mjs'

/** The package under test. `HOLDFAST_TEST_PACKAGE` selects the folder of another build. */
const root = resolve(
  process.env['HOLDFAST_TEST_PACKAGE'] ?? fileURLToPath(new URL('../..', import.meta.url)),
)
/** The path of the library, for `require`. */
export const library: string = join(root, 'dist/index.js')
export const cli: string = join(root, 'dist/cli/main.js')

/** These only end a test that hangs. */
const WAIT_MS = 90_000
const TEST_MS = 240_000

export interface Result {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

/** A running Node process. */
export class Program {
  readonly child: ChildProcess
  /** Resolves when the process has exited and its output is complete. */
  readonly ended: Promise<Result>
  out = ''
  err = ''

  constructor(child: ChildProcess) {
    this.child = child
    child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.out += text
    })
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.err += text
    })
    this.ended = once(child, 'close').then(() => ({
      code: child.exitCode,
      out: this.out,
      err: this.err,
    }))
  }
}

/** The temporary folder and the processes of one test, which are removed when it ends. */
export class Sandbox {
  readonly folder: string = realpathSync(mkdtempSync(join(tmpdir(), 'holdfast-')))
  readonly #programs: Program[] = []

  /** Returns the file's path. */
  write(name: string, text: string): string {
    const path = join(this.folder, name)
    writeFileSync(path, text, { mode: 0o755 })
    return path
  }

  /** Starts Node in the folder. */
  node(args: readonly string[], env: NodeJS.ProcessEnv = {}): Program {
    const options = { cwd: this.folder, env: { ...process.env, HOLDFAST_URL: undefined, ...env } }
    const program = new Program(spawn(process.execPath, ['--no-warnings', ...args], options))
    this.#programs.push(program)
    return program
  }

  holdfast(args: readonly string[], env?: NodeJS.ProcessEnv): Program {
    return this.node([cli, ...args], env)
  }

  async close(): Promise<void> {
    for (const { child } of this.#programs) {
      if (child.kill('SIGKILL')) await once(child, 'exit')
      // A descendant can keep the pipes open.
      for (const stream of child.stdio) stream?.destroy()
    }
    // Windows cannot remove a folder until the processes that use it are gone.
    await waitFor('the folder to be removed', () => {
      rmSync(this.folder, { recursive: true, force: true })
      return true
    })
  }
}

/** Resolves to the condition's first truthy value. */
export async function waitFor<T>(what: string, condition: () => T | Promise<T>) {
  return await until(condition, { what, timeoutMs: WAIT_MS, everyMs: 20 })
}

const runner = process.env['VITEST']
  ? { vitest: await import('vitest') }
  : { node: await import('node:test') }

const SYSTEMS = { linux: 'Linux', darwin: 'macOS', win32: 'Windows' } as const

/** Defines a test. On a system that `systems` omits, it is listed as not run. */
export function test(
  name: string,
  body: (sandbox: Sandbox) => Promise<void>,
  systems?: readonly (keyof typeof SYSTEMS)[],
): void {
  const skip =
    systems !== undefined &&
    !systems.some((system) => system === process.platform) &&
    `needs ${systems.map((system) => SYSTEMS[system]).join(' or ')}`
  const run = async (): Promise<void> => {
    const sandbox = new Sandbox()
    try {
      await body(sandbox)
    } finally {
      await sandbox.close()
    }
  }
  if (runner.node) void runner.node.test(name, { skip, timeout: TEST_MS }, run)
  else runner.vitest.test(name, (context) => (skip ? context.skip(skip) : run()))
}
