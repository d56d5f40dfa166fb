import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { build } from 'rolldown'
import { ecosystemFolder } from '../../support/package/ecosystem.ts'
import { freePort } from '../../support/servers/ports.ts'
import { reaper } from '../../support/servers/reaper.ts'

export interface RunningWorker extends AsyncDisposable {
  /** Resolves to the JSON body of the response. */
  request(path?: string, query?: Record<string, string>): Promise<Record<string, unknown>>
  output(): string
}

interface WorkerOptions {
  readonly date?: string
  readonly flags?: readonly string[]
  readonly variables?: Readonly<Record<string, string>>
}

/** Bundles a Worker with the built package and runs it in workerd, restricted to 127.0.0.1. */
export async function startWorkerd(
  source: string,
  { date = '2026-12-01', flags = [], variables = {} }: WorkerOptions = {},
): Promise<RunningWorker> {
  const folder = ecosystemFolder()
  writeFileSync(join(folder, 'source.ts'), source)
  await build({
    input: join(folder, 'source.ts'),
    platform: 'node',
    // The project's tsconfig would resolve `holdfast` to the sources.
    tsconfig: false,
    external: [/^cloudflare:/],
    resolve: { conditionNames: ['workerd', 'worker', 'default'] },
    // A Worker has no module URL, which the bundler's `require` for built-in modules needs.
    plugins: [
      {
        name: 'require',
        renderChunk: (code) => code.replace('createRequire(import.meta.url)', "createRequire('/')"),
      },
    ],
    output: { file: join(folder, 'worker.js'), codeSplitting: false },
  })
  const port = await freePort()
  const isDurable = source.includes('class Durable')
  const bindings = Object.entries(variables).map(
    ([name, text]) => `(name = "${name}", text = "${text}")`,
  )
  if (isDurable) bindings.push('(name = "DURABLE", durableObjectNamespace = "Durable")')
  writeFileSync(
    join(folder, 'config.capnp'),
    `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "internet", network = (allow = ["127.0.0.1/32"])),
        (name = "main", worker = (
          modules = [(name = "worker.js", esModule = embed "worker.js")],
          compatibilityDate = "${date}",
          compatibilityFlags = ${JSON.stringify(flags)},
          bindings = [${bindings.join()}],
          durableObjectNamespaces = [${isDurable ? '(className = "Durable", uniqueKey = "test")' : ''}],
          durableObjectStorage = (inMemory = void),
        )),
      ],
      sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
    );`,
  )
  const binary: string = createRequire(import.meta.url)('workerd').default
  const child = spawn(binary, ['serve', 'config.capnp', '--control-fd=3'], {
    cwd: folder,
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
  })
  reaper.watchProcess(child)
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (text) => (output += text))
  const closed = once(child, 'close')
  await new Promise((resolve, reject) => {
    child.stdio[3]?.on('data', resolve)
    closed.then(() => reject(new Error(`workerd did not start:\n${output}`)), reject)
  })
  return {
    async request(path = '', query = {}) {
      const url = `http://127.0.0.1:${port}/${path}?${new URLSearchParams(query).toString()}`
      // workerd closes idle connections, which could race with their reuse.
      const response = await fetch(url, { headers: { connection: 'close' } }).catch(() => undefined)
      if (!response?.ok) throw new Error(`The Worker failed:\n${output}`)
      return (await response.json()) as Record<string, unknown>
    },
    output: () => output,
    async [Symbol.asyncDispose]() {
      child.kill('SIGKILL')
      await closed
    },
  }
}
