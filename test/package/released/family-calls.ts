/** Counts the engine calls of a healthy family on the simulated clock, so the counts are exact. */
import { createHoldfast, type Holdfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { scheduleEach } from 'holdfast/schedule'
import { SimulatedClock, seededRandom } from 'holdfast/testing'

const MINUTE = 60_000

/** The calls of three replicas with 100 rows in ten idle minutes, which follow `prepare` and a tick. */
export async function countIdleCalls(
  prepare: (operator: Holdfast, clock: SimulatedClock) => Promise<unknown> = async () => {},
): Promise<{ calls: number; runs: number }> {
  const clock = new SimulatedClock()
  const random = seededRandom(1)
  const store = new MemoryStore({ clock, nowMicros: () => Math.floor(clock.now() * 1000) })
  const counts = { calls: 0, runs: 0 }
  const counted = <T extends object>(target: T): T =>
    new Proxy(target, {
      get(_, key) {
        const value: unknown = Reflect.get(target, key)
        if (key === 'records') return counted(value as object)
        if (typeof value !== 'function') return value
        return (...args: unknown[]) => {
          counts.calls++
          return value.apply(target, args)
        }
      },
    })
  const start = () => createHoldfast({ engine: counted(memory({ clock, store })), clock, random })
  const rows = Array.from({ length: 100 }, (_, id) => ({ id, cron: '5 0 * * *', timezone: 'UTC' }))
  for (const replica of [start(), start(), start()]) {
    scheduleEach(replica, 'report', { list: () => rows }, () => counts.runs++)
  }
  await clock.advance(MINUTE)
  await Promise.all([prepare(start(), clock), clock.advance(9 * MINUTE)])
  counts.calls = 0
  await clock.advance(10 * MINUTE)
  return counts
}
