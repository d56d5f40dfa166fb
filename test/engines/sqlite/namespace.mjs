/**
 * Runs a holder and a rival in a PID namespace that still has its parent's /proc. Prints whether
 * the rival acquires the lock while the holder is alive, and after it is killed.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'

const [library, path] = process.argv.slice(2)
const { connect } = await import(`${library}/index.js`)
const worker = fileURLToPath(new URL('worker.mjs', import.meta.url))
const start = () =>
  spawn(process.execPath, [worker, JSON.stringify({ library, path })], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
let holder = start()
// The confusion needs a PID that also exists in the parent namespace.
for (let tries = 0; tries < 50 && !existsSync(`/proc/${holder.pid}`); tries++) {
  holder.kill('SIGKILL')
  holder = start()
}
const lines = createInterface({ input: holder.stdout })
await once(lines, 'line')
holder.stdin.write(`${JSON.stringify({ id: 1, command: 'acquire', lock: 'a', ttlMs: 60_000 })}\n`)
await once(lines, 'line')
const holdfast = await connect(`sqlite:${path}`)
const outcome = await holdfast
  .mutex('a')
  .acquire({ timeoutMs: 2_000 })
  .then(
    () => 'held',
    ({ code }) => code,
  )
holder.kill('SIGKILL')
await once(holder, 'exit')
const lease = await holdfast.mutex('a').acquire({ timeoutMs: 20_000 })
console.log(`${process.pid < 10} ${outcome} ${lease.held}`)
await holdfast.close()
