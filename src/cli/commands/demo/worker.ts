/** Entry point of the processes that compete for the lock. */
import { EventEmitter, once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Holdfast } from '../../../index.ts'
import { machineMs } from '../../../system/monotonic.ts'
import { removeFolder } from './backend/index.ts'
import type { SceneConfig, WorkerCommand, WorkerMessage } from './scene/protocol.ts'
import { runTask } from './scene/task.ts'

/** A worker that cannot release within this time exits and lets its lease expire. */
const SHUTDOWN_TIMEOUT_MS = 2000
/** Timeouts are generous because many workers may be starting on few cores. */
const CONNECT_OPTIONS = { commandTimeoutMs: 5000, requestTimeoutMs: 8000, fenceTtlMs: 60_000 }

const commands = new EventEmitter()
const controller = new AbortController()
let flushed: Promise<unknown> | undefined

function report(message: WorkerMessage): void {
  if (!process.connected) return
  flushed = new Promise((resolve) => process.send?.([message, machineMs()], resolve))
}

function stop(): void {
  controller.abort()
  setTimeout(() => process.exit(1), SHUTDOWN_TIMEOUT_MS).unref()
}

async function main(name: string, config: SceneConfig): Promise<void> {
  const { url, tempFolder } = config.backend
  const { signal } = controller
  process.on('exit', () => {
    // If the coordinator was killed, the workers clean up instead.
    if (!process.connected && tempFolder !== undefined) removeFolder(tempFolder)
  })
  let holdfast: Holdfast | undefined
  try {
    holdfast = await connect(url, CONNECT_OPTIONS)
    report({ type: 'ready' })
    const [{ atMs }] = await once(commands, 'start', { signal })
    await sleep(Math.max(0, atMs - machineMs()))
    await runTask(holdfast, config, { name, report, signal, resumed: once(commands, 'resume') })
  } catch (error) {
    if (!signal.aborted) report({ type: 'fails', message: (error as Error).message })
  }
  await Promise.race([holdfast?.close(), sleep(SHUTDOWN_TIMEOUT_MS)])
  await flushed
  process.exit(0)
}

process.on('message', (command: WorkerCommand) => {
  if (command.type === 'connect') void main(command.name, command.config)
  else if (command.type === 'stop') stop()
  else commands.emit(command.type, command)
})
process.on('disconnect', stop)
// The terminal signals the whole process group, but the coordinator controls the shutdown.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {})
