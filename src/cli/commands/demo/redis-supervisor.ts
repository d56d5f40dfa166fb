/**
 * Entry point of the process that runs a temporary Redis server. It stops the server when the IPC
 * channel closes, so nothing is left behind even if the demo is killed with SIGKILL.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { probe, query } from './backend/probe.ts'
import type { SupervisorReply } from './backend/redis.ts'

const HOST = '127.0.0.1'
const MAX_ATTEMPTS = 5
const START_TIMEOUT_MS = 10_000
const STOP_TIMEOUT_MS = 2000

/** Starts the server, replies to the demo, and keeps the server running until it disconnects. */
async function supervise(binary: string, folder: string, attempt = 1): Promise<void> {
  const port = await findFreePort()
  const args = ['--port', `${port}`, '--bind', HOST, '--dir', folder, '--save', '']
  const server = spawn(binary, [...args, '--appendonly', 'no'], { cwd: folder, detached: true })
  let output = ''
  const capture = (chunk: Buffer | string) => (output = (output + chunk.toString()).slice(-2000))
  server.stdout.on('data', capture)
  server.stderr.on('data', capture)
  server.on('error', (error) => capture(error.message))
  const deadline = Date.now() + START_TIMEOUT_MS
  while (isRunning(server) && process.connected && Date.now() < deadline) {
    const { version } = await probe(HOST, port)
    // Another server may have taken the port first.
    if (version && (await query(HOST, port, 'CONFIG GET dir')).includes(basename(folder))) {
      reply({ port, version })
      if (process.connected) await once(process, 'disconnect')
      return await stop(server)
    }
    await sleep(20)
  }
  await stop(server)
  const error = output.trim().split('\n').at(-1)?.trim() || 'it did not respond'
  const shouldRetry = /in use|bind/i.test(error) && attempt < MAX_ATTEMPTS
  return shouldRetry ? await supervise(binary, folder, attempt + 1) : reply({ error })
}

async function findFreePort(): Promise<number> {
  const listener = createServer().listen(0, HOST)
  await once(listener, 'listening')
  const { port } = listener.address() as AddressInfo
  await once(listener.close(), 'close')
  return port
}

function isRunning(server: ChildProcess): boolean {
  return server.exitCode === null && server.signalCode === null
}

async function stop(server: ChildProcess): Promise<void> {
  const { pid } = server
  if (pid === undefined || !isRunning(server)) return
  // Signal the process group, because the binary may be a wrapper script.
  const kill = (signal: NodeJS.Signals): void => {
    try {
      process.kill(-pid, signal)
    } catch {
      server.kill(signal)
    }
  }
  kill('SIGTERM')
  const timer = setTimeout(kill, STOP_TIMEOUT_MS, 'SIGKILL')
  await once(server, 'exit')
  clearTimeout(timer)
}

function reply(message: SupervisorReply): void {
  process.send?.(message, () => {})
}

async function main(binary: string): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-demo-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  await supervise(binary, folder)
  if (process.connected) await once(process, 'disconnect')
  process.exit(0)
}

process.on('message', (binary: string) => void main(binary))
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {})
