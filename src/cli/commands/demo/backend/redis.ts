import { fork } from 'node:child_process'
import { once } from 'node:events'
import { accessSync, constants, statSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import { CliError, EXIT } from '../../../common/errors/exit.ts'
import { type Backend, openUrl } from './index.ts'
import { probe } from './probe.ts'

export type SupervisorReply = { port: number; version: string } | { error: string }

interface RedisOptions {
  readonly env: NodeJS.ProcessEnv
  readonly localPort: number
  readonly supervisorFile: string
  readonly signal: AbortSignal
}

/** Uses the server on the local port if there is one, and otherwise starts a temporary one. */
export async function openRedis(options: RedisOptions): Promise<Backend> {
  const port = options.localPort
  let reason = `Redis is not reachable at localhost:${port}`
  for (const host of ['127.0.0.1', '::1']) {
    const { version, needsPassword } = await probe(host, port)
    if (needsPassword) reason = `Redis at localhost:${port} requires a password`
    if (version === undefined) continue
    const backend = await openUrl(`redis://${host.includes(':') ? `[${host}]` : host}:${port}`)
    return { ...backend, description: `${version} at localhost:${port}` }
  }
  const binary = findServerBinary(options.env)
  if (binary !== undefined) return await startServer(binary, options)
  throw new CliError(
    EXIT.unavailable,
    `no server found: ${reason}, and neither redis-server nor valkey-server is on PATH. ` +
      'Install one (apt install redis-server, brew install redis, ' +
      'docker run -p 6379:6379 -d redis), pass --url redis://[user:password@]host:port, ' +
      'or omit --redis.',
  )
}

export function findServerBinary(env: NodeJS.ProcessEnv): string | undefined {
  const path = env['HOLDFAST_REDIS_SERVER']
  if (path) {
    if (isExecutable(path)) return resolve(path)
    const message = `HOLDFAST_REDIS_SERVER is set to ${JSON.stringify(path)}, which is not an executable file.`
    throw new CliError(EXIT.unavailable, message)
  }
  const extension = process.platform === 'win32' ? '.exe' : ''
  const folders = (env['PATH'] ?? '').split(delimiter).filter(Boolean)
  return ['redis-server', 'valkey-server']
    .flatMap((name) => folders.map((folder) => join(folder, name + extension)))
    .find(isExecutable)
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return statSync(path).isFile()
  } catch {
    return false
  }
}

async function startServer(binary: string, options: RedisOptions): Promise<Backend> {
  // Detached, so that it can still clean up if the demo's whole process group is killed.
  const child = fork(options.supervisorFile, [], { execArgv: [], detached: true, stdio: 'ignore' })
  const exited = once(child, 'exit').then(() => [{ error: 'its supervisor exited' }])
  const close = async (): Promise<void> => {
    if (child.connected) child.disconnect()
    await exited
  }
  try {
    child.send(binary, () => {})
    const replied = once(child, 'message', { signal: options.signal })
    const [reply] = (await Promise.race([replied, exited])) as [SupervisorReply]
    if ('error' in reply) {
      throw new CliError(EXIT.unavailable, `${binary} did not start: ${reply.error}`)
    }
    const description = `a temporary ${reply.version} server on port ${reply.port} (${binary})`
    return { ...(await openUrl(`redis://127.0.0.1:${reply.port}`)), description, close }
  } catch (error) {
    await close()
    throw error
  }
}
