/**
 * A stress test worker for any runtime. It acquires random locks and increments a counter under
 * each, until the run ends or it is killed, and logs what it does to a journal. Times are
 * microseconds on the monotonic clock, which all processes of a machine share.
 */
import { appendFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const {
  library,
  url,
  folder,
  name,
  locks,
  ttlMs,
  untilUs,
  random: start,
} = JSON.parse(process.argv[2])
const { connect } = await import(`${library}/index.js`)
const { machineMicros } = await import(`${library}/system/monotonic.js`)

/** With less time left than this, the lease is released without a write, which could be late. */
const MIN_REMAINING_MS = 1000

let state = start
function random() {
  state = (Math.imul(state, 1103515245) + 12345) >>> 0
  return state / 2 ** 32
}

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const note = (...words) => appendFileSync(join(folder, `journal-${name}`), `${words.join(' ')}\n`)

/** A read-modify-write that loses an update if two processes run it concurrently. */
function count(lock, fence) {
  const file = join(folder, lock)
  const [before, seen] = readFileSync(file, 'utf8').split(' ').map(Number)
  if (seen >= fence) throw new Error(`fence ${fence} came to ${lock} after ${seen}`)
  writeFileSync(`${file}.${name}`, `${before + 1} ${fence}`)
  renameSync(`${file}.${name}`, file)
  return before + 1
}

async function turn(holdfast, lock) {
  const requestedUs = machineMicros()
  const lease = await holdfast.mutex(lock).acquire({ ttlMs })
  const { fence } = lease
  note('start', lock, fence, machineMicros(), requestedUs)
  if (random() < 0.5) await pause(random() * 4)
  const seenUs = machineMicros()
  if (lease.remainingMs < MIN_REMAINING_MS) {
    const why = lease.held ? [] : [JSON.stringify(String(lease.signal.reason))]
    note(lease.held ? 'late' : 'lost', lock, fence, seenUs, ...why)
    await lease.release().catch(() => undefined)
    return
  }
  const value = count(lock, fence)
  note('done', lock, fence, machineMicros(), value)
  await lease.release()
}

let newLocks = 0
async function turns(holdfast) {
  while (machineMicros() < untilUs) {
    // Occasionally reconnect, or use a new lock name.
    if (random() < 0.005) return
    if (random() < 0.05) {
      newLocks += 1
      await holdfast.mutex(`new ${name} ${newLocks}`.padEnd(400)).run(() => undefined)
    } else {
      await turn(holdfast, `lock-${Math.floor(random() * locks)}`)
    }
  }
}

while (machineMicros() < untilUs) {
  let holdfast
  try {
    holdfast = await connect(url)
    await turns(holdfast)
  } catch (error) {
    note('failed', machineMicros(), JSON.stringify(`${error.code ?? error.name}: ${error.message}`))
    await pause(20)
  }
  await holdfast?.close()
}
note('end', machineMicros())
