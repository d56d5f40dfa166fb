import { fork } from 'node:child_process'
import { once } from 'node:events'
import { cliFile } from '../../../common/files.ts'
import { runUiServer } from '../../../common/ui-server.ts'
import { openTemporaryFile } from '../backend/index.ts'
import { WORKLOADS } from './workloads.ts'

interface UiDemo {
  readonly port: number
  readonly json: boolean
  readonly stdout: NodeJS.WritableStream
  readonly signal: AbortSignal
}

/** Serves the web UI over competing processes until `signal` aborts. */
export async function runUiDemo({ port, ...session }: UiDemo): Promise<void> {
  // Always a private file: the lock names are realistic enough to collide with real ones.
  const backend = await openTemporaryFile()
  const { url, tempFolder = '' } = backend
  const file = cliFile('commands/demo/ui/worker.js')
  const workers = Object.keys(WORKLOADS).map((label) =>
    // The deadlock is deliberate, so its warning is turned off.
    fork(file, [label, url, tempFolder], { execArgv: ['--no-warnings'] }),
  )
  const exited = Promise.allSettled(workers.map((worker) => once(worker, 'exit')))
  try {
    await runUiServer({ ...session, url }, { port, allowForceRelease: true })
  } finally {
    for (const worker of workers) worker.kill('SIGKILL')
    await exited
    await backend.close?.()
  }
}
