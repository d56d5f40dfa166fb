import { fork } from 'node:child_process'
import { machineMs } from '../../../../system/monotonic.ts'
import type { WorkerCommand, WorkerMessage } from './protocol.ts'

export interface WorkerProcess {
  readonly name: string
  readonly pid: number
  /** Resolves when the worker has connected, failed or exited. */
  readonly ready: Promise<unknown>
  readonly closed: Promise<void>
  send(command: WorkerCommand): void
  kill(): void
}

interface WorkerListener {
  onMessage(message: WorkerMessage, atMs: number): void
  /** Called once, after the last message. */
  onExit(reason: string, atMs: number): void
}

export function forkWorker(file: string, name: string, listener: WorkerListener): WorkerProcess {
  // An inherited --inspect would make the workers compete for its port.
  const child = fork(file, [], { execArgv: [], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] })
  const next = (event: string) => new Promise((resolve) => child.once(event, resolve))
  let stderr = ''
  let exitedAtMs = machineMs()
  child.stderr?.on('data', (chunk) => (stderr = `${stderr}${chunk}`.slice(-2000)))
  child.on('message', ([message, atMs]: [WorkerMessage, number]) =>
    listener.onMessage(message, atMs),
  )
  child.on('exit', () => (exitedAtMs = machineMs()))
  // A failure to spawn or to send is reported as an exit.
  child.on('error', () => {})
  const pending = child.pid === undefined ? [] : [next('close'), next('disconnect')]
  const closed = Promise.all(pending).then(() => {
    const status = child.signalCode ?? `exit code ${child.exitCode}`
    const error = /^.*error.*$/im.exec(stderr)?.[0].trim()
    listener.onExit(error ? `${status}: ${error}` : status, exitedAtMs)
  })
  return {
    name,
    pid: child.pid ?? 0,
    ready: Promise.race([next('message'), closed]),
    closed,
    send: (command) => child.connected && child.send(command),
    kill: () => child.kill('SIGKILL'),
  }
}
