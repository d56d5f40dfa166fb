import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { root } from '../../support/package/packed.ts'
import { reaper } from '../../support/servers/reaper.ts'

export interface Settings {
  /** A key of `clients` in clients.mjs. */
  readonly client: string
  readonly url: string
  /** For `connect`. By default, only the timeouts are raised, for slow machines. */
  readonly options?: object
  /** For OpenTelemetry's instrumentation of `mysql2`. */
  readonly mysqlTracing?: object
  /** Whether to use version 0.71 of that instrumentation, which can fill in a statement's values. */
  readonly olderMysqlTracing?: boolean
  /** The path of a module that exports `sampler`. */
  readonly samplerModule?: string
}

export interface Span {
  /** The name of the instrumentation. */
  readonly scope: string
  /** Everything that the span recorded, as JSON. */
  readonly text: string
}

export interface Application extends AsyncDisposable {
  /** Runs one of the `commands` of process.mjs. */
  call<Value = void>(command: string, argument?: unknown): Promise<Value>
  /** Ends the process, and resolves to its standard output and standard error. */
  exit(): Promise<string>
}

/** Starts process.mjs on the built package, and waits until it has connected. */
export async function startApplication(settings: Settings): Promise<Application> {
  const entryPoints = ['holdfast', 'holdfast/schedule', 'holdfast/opentelemetry'].map((name) =>
    createRequire(join(root, 'package.json')).resolve(name),
  )
  const all = { options: { commandTimeoutMs: 30_000 }, ...settings, entryPoints }
  const child = spawn(
    process.execPath,
    [join(import.meta.dirname, 'process.mjs'), JSON.stringify(all)],
    {
      // The developer's own OTEL_ and DEBUG variables must not change the defaults.
      env: { PATH: process.env['PATH'], DO_NOT_TRACK: '1' },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    },
  )
  reaper.watchProcess(child)
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on('data', (chunk) => {
      output += chunk
    })
  }
  const closed = once(child, 'close')
  const failure = (): Error => new Error(`The application exited:\n${output.slice(-4000)}`)
  const reply = async () => {
    const exited = closed.then(() => Promise.reject(failure()))
    const [message] = await Promise.race([once(child, 'message'), exited])
    return message.value
  }
  await reply()
  return {
    call(command, argument) {
      child.send({ command, argument })
      return reply()
    },
    async exit() {
      child.send({ command: 'exit' })
      const [code] = await closed
      if (code !== 0) throw failure()
      return output
    },
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await closed
    },
  }
}

export function isFromDriver({ scope }: Span): boolean {
  return scope.startsWith('@opentelemetry/instrumentation-')
}
