/**
 * Runs a daily job for one simulated day with this runtime's time zone data. Its arguments are the
 * zone, the start, and the history so far. It prints the ticks that ran, and the new history.
 */
import { createHoldfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { schedule } from 'holdfast/schedule'
import { readHistory, writeHistory } from '../../../src/core/jobs/history.ts'
import { SimulatedClock } from '../../../src/testing/time/simulated-clock.ts'

const [timezone = '', start = '', stored = 'null'] = process.argv.slice(2)
const startMs = Date.parse(start)
const clock = new SimulatedClock()
const store = new MemoryStore({ clock, nowMicros: () => (startMs + clock.now()) * 1000 })
const holdfast = createHoldfast({ engine: memory({ clock, store }), clock })
const { runtime } = holdfast

const before = JSON.parse(stored)
if (before)
  await holdfast.mutex('job').run((lease) => writeHistory(runtime, lease, before, startMs))
const ticks: Date[] = []
schedule(holdfast, 'job', { cron: '0 9 * * *', timezone }, ({ tick }) => void ticks.push(tick))
await clock.advance(86_400_000)
const { history } = await readHistory(runtime, 'job')
console.log(JSON.stringify({ ticks, history, version: process.versions['tz'] }))
await holdfast.close()
