import { describe, expect, it } from 'vitest'
import type { Guarantees, Kind } from '../core/contract/engine.ts'
import { memory } from '../engines/memory/index.ts'
import { queueEntry } from './contract/steps.ts'
import { engineContract } from './contract.ts'
import { SimulatedClock } from './time/simulated-clock.ts'

/** Collects the contract's tests instead of running them, and runs those whose title is given. */
function contractOf(guarantees: Partial<Guarantees>) {
  const clock = new SimulatedClock()
  const tests: { title: string; run: () => Promise<string> }[] = []
  let stopped = 0
  engineContract({
    name: 'poor',
    describe: (_, body) => body(),
    it: (title, body) => {
      tests.push({
        title,
        run: async () => {
          let note = 'ran'
          const skip = (reason?: string) => {
            note = reason ?? 'skipped'
          }
          await body({ skip })
          return note
        },
      })
    },
    start: async () => ({
      clock,
      engine: async () => {
        const engine = memory({ clock })
        return Object.assign(Object.create(engine), {
          guarantees: { ...engine.guarantees, ...guarantees },
          acquire: engine.acquire.bind(engine),
          renew: engine.renew.bind(engine),
          release: engine.release.bind(engine),
          inspect: engine.inspect.bind(engine),
        })
      },
      advance: (ms) => clock.advance(ms),
      settle: async () => undefined,
      stop: async () => {
        stopped++
      },
    }),
  })
  return { tests, stopped: () => stopped }
}

describe('the contract', () => {
  it.each([
    [{ kinds: ['mutex'] as Kind[] }, 'counts the permits of each entry', 'lacks kind semaphore'],
    [{ fifo: false }, 'grants in the order of arrival', 'lacks fifo'],
    [{ push: false }, 'notifies the next waiter of its grant', 'lacks push'],
    [{ fence: false }, 'stays the same as long as a lease lasts', 'lacks fence'],
    [{}, 'joins the queue once', 'lacks a way to lose replies'],
    [{}, 'grants a free lock at once', 'ran'],
  ])('with the guarantees %j, reports "%s" as: %s', async (guarantees, title, note) => {
    const { tests, stopped } = contractOf(guarantees)
    const found = tests.find((test) => test.title === title)
    expect(await found?.run()).toContain(note)
    expect(stopped()).toBe(1)
  })

  it('fails an engine whose instances do not share a store', async () => {
    const { tests, stopped } = contractOf({})
    const found = tests.find(({ title }) => title === 'excludes other callers in any process')
    await expect(found?.run()).rejects.toMatchObject({ code: 'ERR_ASSERTION' })
    expect(stopped()).toBe(1)
  })
})

describe('queueEntry', () => {
  it('generates a unique identity, and accepts overrides', () => {
    const [one, other] = [queueEntry('lock'), queueEntry('lock', { permits: 2, about: 'me' })]
    expect(one.identity).toMatch(/^[0-9a-f]{32}$/)
    expect(one.identity).not.toBe(other.identity)
    expect(other).toMatchObject({ name: 'lock', permits: 2, about: 'me' })
  })
})
