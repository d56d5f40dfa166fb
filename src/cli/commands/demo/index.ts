import { randomBytes } from 'node:crypto'
import { EXIT } from '../../common/errors/exit.ts'
import { cliFile } from '../../common/files.ts'
import { watchInterrupts } from '../../common/interrupts.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { type Backend, openTemporaryFile, openUrl } from './backend/index.ts'
import { openRedis } from './backend/redis.ts'
import { type DemoOptions, readOptions } from './options.ts'
import { createJsonReporter } from './output/json-reporter.ts'
import { TextReporter } from './output/text-reporter.ts'
import { Coordinator } from './scene/coordinator.ts'
import type { SceneConfig } from './scene/protocol.ts'

/** Runs the demo and resolves to its exit code. Only tests pass the last parameter. */
export async function demo(
  args: readonly string[],
  streams: CommandStreams,
  {
    workerFile = cliFile('commands/demo/worker.js'),
    supervisorFile = cliFile('commands/demo/redis-supervisor.js'),
    localPort = 6379,
  }: { workerFile?: string; supervisorFile?: string; localPort?: number } = {},
): Promise<number> {
  const { env, stdout } = streams
  const options = readOptions(args, env)
  const { signal, dispose } = watchInterrupts(stdout)
  let backend: Backend | undefined
  let ok = false
  try {
    if (options.uiPort !== undefined) {
      const { runUiDemo } = await import('./ui/index.ts')
      await runUiDemo({ port: options.uiPort, json: options.json, stdout, signal })
      return signal.reason as number
    }
    if (options.url !== undefined) backend = await openUrl(options.url)
    else if (options.redis) backend = await openRedis({ env, localPort, supervisorFile, signal })
    else backend = await openTemporaryFile()
    signal.throwIfAborted()
    const config = createConfig(options, backend)
    const reporter = options.json ? createJsonReporter(stdout) : new TextReporter(streams)
    ok = (await new Coordinator(config, reporter, signal).run(workerFile)).ok
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    await backend?.close?.()
    dispose()
  }
  if (signal.aborted) return signal.reason as number
  return ok ? EXIT.ok : EXIT.failed
}

function createConfig({ scene, processes, taskMs }: DemoOptions, backend: Backend): SceneConfig {
  // A random name cannot collide with a real lock or another demo.
  const lock = `demo:${randomBytes(4).toString('hex')}`
  // The crash scene has to wait for a lease to expire.
  const ttlMs = scene === 'crash' ? 2000 : 10_000
  const timeoutMs = processes * (taskMs + 1000) + 4 * ttlMs
  return { scene, lock, processes, taskMs, ttlMs, timeoutMs, backend }
}
