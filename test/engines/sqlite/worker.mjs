/**
 * A process that runs lock commands on one file: one JSON command per line, and one reply each.
 * Times are nanoseconds on the monotonic clock, which all processes of a machine share.
 */
import { appendFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { send, serveCommands } from '../../support/processes/commands.mjs'

const { library, path, user } = JSON.parse(process.argv[2])
const { createHoldfast } = await import(`${library}/index.js`)
const { connectSqlite, sqlite } = await import(`${library}/engines/sqlite/index.js`)

if (user !== undefined) {
  // Load the binding first, because that user may not have permission to read it.
  await sqlite({ path }).close()
  process.setgroups(user.groups)
  process.setgid(user.uid)
  process.setuid(user.uid)
}

const engine = await connectSqlite(path)
const holdfast = createHoldfast({ engine })
const leases = new Map()
const loadTesting = () => import(`${library}/testing/index.js`)
const instant = () => Number(process.hrtime.bigint())

/** A read-modify-write that loses an update if two processes run it concurrently. */
function count(folder, lock, fence) {
  const file = join(folder, lock)
  const [before, seen] = readFileSync(file, 'utf8').split(' ').map(Number)
  if (seen >= fence) throw new Error(`fence ${fence} came to ${lock} after ${seen}`)
  writeFileSync(`${file}.${process.pid}`, `${before + 1} ${fence}`)
  renameSync(`${file}.${process.pid}`, file)
  return before + 1
}

const commands = {
  async acquire({ lock, ...options }) {
    const lease = await holdfast.mutex(lock).acquire(options)
    leases.set(lock, lease)
    return { at: instant(), fence: lease.fence }
  },
  async release({ lock }) {
    return await leases.get(lock).release()
  },
  async renew({ lock }) {
    await leases.get(lock).renew()
  },
  async renewBehindLargeAcquire({ lock, bytes }) {
    const { queueEntry } = await loadTesting()
    const entry = queueEntry(lock)
    await engine.acquire({ ...entry, wait: false })
    const large = { ...queueEntry('large', { about: 'x'.repeat(bytes) }), wait: false }
    const [error, [status]] = await Promise.all([
      engine.acquire(large).catch(({ transient, outcome }) => ({ transient, outcome })),
      engine.renew([entry]),
    ])
    return { error, renewal: status.state }
  },
  /** Acquires and releases a lock repeatedly. */
  async turns({ lock, times }) {
    for (let turn = 0; turn < times; turn++) await holdfast.mutex(lock).run(() => undefined)
  },
  /** Opens and closes the file repeatedly. */
  async connects({ times }) {
    for (let turn = 0; turn < times; turn++) await (await connectSqlite(path)).close()
  },
  /** Like `turns`, but calls the engine directly, so that nothing retries a failure. */
  async requests({ lock, times, ...overrides }) {
    const { queueEntry } = await loadTesting()
    for (let turn = 0; turn < times; turn++) {
      const entry = queueEntry(lock, overrides)
      await engine.acquire({ ...entry, wait: false })
      await engine.release(entry)
    }
  },
  /** Acquires each of many new locks once. */
  async newLocks({ times }) {
    for (let turn = 0; turn < times; turn++) {
      // Long names fill the disk sooner.
      await holdfast.mutex(`${process.pid} ${turn}`.padEnd(900)).run(() => undefined)
    }
  },
  /** Replies when the lease is lost. */
  async lost({ lock }) {
    const { signal } = leases.get(lock)
    if (!signal.aborted) {
      await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }))
    }
    return { at: instant(), message: signal.reason.message, reason: signal.reason.reason }
  },
  async once({ lock, bytes }) {
    await holdfast.once(lock, () => 'x'.repeat(bytes))
  },
  /** Transactions are synchronous, so this always stops between two of them. */
  async suspend() {
    process.kill(process.pid, 'SIGSTOP')
  },
  async cpu() {
    return process.cpuUsage()
  },
  /** Increments counters under random locks, until the time is up or the process is killed. */
  async storm({ folder, locks, ttlMs, forMs, random: start }) {
    let state = start
    const random = () => {
      state = (Math.imul(state, 1103515245) + 12345) >>> 0
      return state / 2 ** 32
    }
    const journal = join(folder, `journal-${process.pid}`)
    const end = performance.now() + forMs
    while (performance.now() < end) {
      const lock = `lock-${Math.floor(random() * locks)}`
      const lease = await holdfast.mutex(lock).acquire({ ttlMs })
      const { fence } = lease
      appendFileSync(journal, `start ${lock} ${fence} ${instant()}\n`)
      if (random() < 0.5) await new Promise((resolve) => setTimeout(resolve, random() * 4))
      const value = count(folder, lock, fence)
      appendFileSync(journal, `done ${lock} ${fence} ${instant()} ${value}\n`)
      await lease.release()
    }
  },
  async close() {
    await holdfast.close()
    input.close()
  },
}

const input = serveCommands(commands)
send({ id: 0, value: null })
