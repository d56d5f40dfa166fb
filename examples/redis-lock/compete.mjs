/**
 * Five processes compete for one lock on Redis. One runs the task, and the other four give up:
 *
 *   node examples/redis-lock/compete.mjs redis://localhost:6379
 */
import { fork } from 'node:child_process'

const [url = 'redis://localhost:6379'] = process.argv.slice(2)

const program = new URL('worker.mjs', import.meta.url)
const running = new Set([1, 2, 3, 4, 5].map((number) => fork(program, [url, `process ${number}`])))

for (const worker of running) {
  worker.on('exit', (code) => {
    if (code !== 0) process.exitCode = 1
    running.delete(worker)
    // The holder finishes last. Otherwise, a process that starts late would find the lock free.
    const [last] = running
    if (running.size === 1 && last.connected) last.disconnect()
  })
}
