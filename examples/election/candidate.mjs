/**
 * Leader election: when the leader exits or crashes, the next candidate takes over. Start several,
 * then kill the leader with `kill -9`:
 *
 *   node examples/election/candidate.mjs redis://localhost:6379 a
 */
import { setTimeout as wait } from 'node:timers/promises'
import { createHoldfast } from 'holdfast'

const [url = 'redis://localhost:6379', name = `process ${process.pid}`] = process.argv.slice(2)

const holdfast = createHoldfast({ url })
// A shorter TTL replaces a crashed leader sooner, at the cost of more renewals.
const election = holdfast.election('scheduler', { ttlMs: 1000 })
const end = new AbortController()
const stop = () => end.abort()
process.on('SIGTERM', stop).on('SIGINT', stop)

async function follow() {
  for await (const leader of election.observe({ signal: end.signal })) {
    console.log(leader === null ? 'nobody leads' : `${leader.note} leads`)
  }
}

async function lead({ signal, fence }) {
  console.log(`I lead, fence ${fence}`)
  // The leader's work. The signal aborts on shutdown or if leadership is lost.
  while (!signal.aborted) await wait(100)
  console.log('My term has ended')
}

await Promise.all([follow(), election.lead(lead, { note: name, signal: end.signal })])
await holdfast.close({ finishMs: 25_000 })
