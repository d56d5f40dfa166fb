import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { now } from '../history.ts'
import type { Call } from '../worker/call.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'

const ERRORS: Record<number, string> = {
  65: 'HOLDFAST_SHAPE_MISMATCH',
  69: 'HOLDFAST_ENGINE_FAILED',
  75: 'HOLDFAST_ACQUIRE_TIMEOUT',
  79: 'HOLDFAST_LEASE_LOST',
}

/** `holdfast run` competes with the library's leases. */
export const workload: Workload = {
  draw: (random, { ttlsMs }) => ({ ttlMs: Math.max(10_000, random.pick(ttlsMs)), isShared: true }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const library = (): Promise<void> =>
      client.call('run', client.lockName(ttlMs), (call) => {
        call.progress = 'nothing'
        const mutex = holdfast.mutex(call.lock, { ttlMs })
        const workMs = client.workMs(ttlMs) / 2
        return mutex.run((lease) => call.hold(lease, { ttlMs }, workMs), { timeoutMs: 3000 })
      })
    let hasRun = false
    const command = async (): Promise<void> => {
      // Starting a process is expensive, so it is rare unless it keeps being refused.
      await client.sleep(random.between(0, hasRun ? 20_000 : 6000))
      if (client.stopping.aborted) return
      const flags = ['--ttl', '10s', ...random.pick([['--nonblock'], ['--wait', '5s']])]
      hasRun = false
      const run = async (call: Call): Promise<boolean> => {
        hasRun = await runCli(client, call, flags)
        return hasRun
      }
      await client.call('cli', client.lockName(ttlMs), run, { flags })
    }
    return Promise.all([client.repeat(library, { pauseMs: 3000 }), client.repeat(command)])
  },
}

/** Runs a command that echoes its input. The lease counts as valid for as long as it does that. */
async function runCli(client: Client, call: Call, flags: string[]): Promise<boolean> {
  const { library, applicationUrl, plan } = client.settings
  const { namespace, afterFailover } = plan.options
  const separator = applicationUrl.includes('?') ? '&' : '?'
  const url = applicationUrl + (afterFailover ? `${separator}afterFailover=${afterFailover}` : '')
  const options = ['--url', url, ...(namespace ? ['--namespace', namespace] : []), ...flags]
  const command = ['sh', '-c', 'echo $HOLDFAST_FENCE; exec cat']
  const args = [`${library}/dist/cli/main.js`, 'run', ...options, call.lock, '--', ...command]
  const child = spawn(process.execPath, args)
  const closed = once(child, 'close')
  let errors = ''
  child.stderr.on('data', (chunk) => (errors += chunk))
  child.stdin.on('error', () => {})
  const endsAt = now() + client.random.between(0, 3000)
  let fence: number | undefined
  // `--nonblock` waits out a recovery pause, which can outlast the limit for a shutdown.
  const stopWaiting = (): void => {
    if (fence === undefined && flags.includes('--nonblock')) child.kill()
  }
  client.stopping.addEventListener('abort', stopWaiting)
  for await (const line of createInterface({ input: child.stdout })) {
    // The first line is the token. Each later one is a time at which the command was running.
    if (fence === undefined) fence = Number(line)
    else call.confirm(fence, { ttlMs: 10_000 }, Number(line))
    await client.sleep(100)
    child.stdin.write(`${now()}\n`)
    if (now() > endsAt || client.stopping.aborted) child.stdin.end()
  }
  const [status] = (await closed) as [number | null]
  client.stopping.removeEventListener('abort', stopWaiting)
  if (child.killed && (status === null || status === 143)) return false
  if (status === 1 && flags.includes('--nonblock')) return false
  if (status === 0) return fence !== undefined
  throw Object.assign(new Error(errors), { code: ERRORS[status ?? 0] ?? `exit ${status}` })
}
