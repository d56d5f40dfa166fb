import { createHoldfast, type Holdfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { schedule } from 'holdfast/schedule'
import { describe, expect, it, vi } from 'vitest'
import { records } from '../../test/support/jobs/jobs.ts'
import { SimulatedClock, seededRandom } from '../testing/time/simulated-clock.ts'

const MINUTES = 30
const REPLICAS = 3

/** The engine requests a minute of idle replicas, once they have settled. */
async function requestsPerMinute(start: (holdfast: Holdfast) => void): Promise<number> {
  const clock = new SimulatedClock(1000)
  const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
  const replicas = Array.from({ length: REPLICAS }, (_, seed) =>
    createHoldfast({ engine: memory({ clock, store }), clock, random: seededRandom(seed + 1) }),
  )
  const spies = replicas.flatMap(({ engine }) => [
    ...(['acquire', 'renew', 'release', 'inspect'] as const).map((name) => vi.spyOn(engine, name)),
    ...(['read', 'write'] as const).map((name) => vi.spyOn(records({ engine }), name)),
  ])
  const total = () => spies.reduce((sum, spy) => sum + spy.mock.calls.length, 0)
  for (const holdfast of replicas) start(holdfast)
  await clock.advance(2 * 60_000)
  const before = total()
  await clock.advance(MINUTES * 60_000)
  const requests = total() - before
  await Promise.all([...replicas.map((holdfast) => holdfast.close()), clock.advance(60_000)])
  return Math.round(requests / MINUTES)
}

describe('three idle replicas', () => {
  it('send 20 requests a minute each, and one more for each schedule', async () => {
    const requests = await requestsPerMinute((holdfast) => {
      for (const name of 'abcde') schedule(holdfast, name, { cron: '0 12 * * *' }, () => {})
    })
    expect(requests).toBe(REPLICAS * (20 + 5))
  })

  it('send 18 renewals a minute each for an election', async () => {
    const requests = await requestsPerMinute((holdfast) => {
      void holdfast
        .election('leader')
        .lead(({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)))
    })
    expect(requests).toBe(REPLICAS * 18)
  })
})
