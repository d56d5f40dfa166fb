import { once } from 'node:events'
import { describe, expect, it } from 'vitest'
import { retriedLocks } from '../../bench/contenders/retried.mjs'
import { arrivalsOf, HOT, KNOWN, NEW } from '../../bench/scenarios/loads.mjs'
import { Context } from '../../bench/suite/context.mjs'
import { summarize } from '../../bench/suite/entries.mjs'
import { countOvertaken, now } from '../../bench/suite/overlap.mjs'
import { serviceTasks } from '../../bench/worker/service.mjs'

type Client = ReturnType<typeof retriedLocks>

const nothing = async (): Promise<void> => {}
const tasksOf = (client: Client) =>
  serviceTasks({ client, open: async () => client, prefix: '', index: 0 })

describe('the light load', () => {
  it('never repeats a new name, and uses only known names that the warm-up has used', async () => {
    const used = new Set<string>()
    const client = retriedLocks({
      insert: async (name) => used.add(name),
      remove: nothing,
      close: nothing,
    })
    await tasksOf(client).warmUpService({ contended: false })
    const unused = (load: typeof NEW) =>
      new Set(
        [0, 1, 2]
          .flatMap((round) => arrivalsOf(load, round).map(({ name }) => name))
          .filter((name) => !used.has(name)),
      )
    expect(unused(KNOWN).size).toBe(0)
    expect(unused(NEW).size).toBe(60)
  })
})

describe('the rounds', () => {
  it('have different arrivals, which are the same for every contender', () => {
    const times = (round: number) => arrivalsOf(HOT, round).map(({ atMs }) => atMs)
    expect(times(0)).toEqual(times(0))
    expect(times(0)).not.toEqual(times(1))
  })

  it('alternate three times at any scale, and yield the median delay and all unserved calls', async () => {
    const context = new Context({ scale: 0.01, peers: false }, 0, () => {})
    const cases = ['a', 'b'].map((name) => ({ contender: { name } as never, name }))
    let order = ''
    const series = await context.interleave(
      cases,
      { rounds: 3, minRounds: 3 },
      async ({ name }, round) => {
        order += name
        return { ms: [900, 1, 2][round], unserved: [7, 0, 0][round] }
      },
    )
    expect(order).toBe('abbaab')
    const scenario = { columns: { ms: '', unserved: '' }, totals: ['unserved'] }
    expect(summarize(scenario as never, series)[0]?.values).toEqual({ ms: 2, unserved: 7 })
  })
})

it('counts the failed calls of a saturated lock', async () => {
  let calls = 0
  const acquire = () => Promise.reject(new Error(`Call ${++calls} failed.`))
  const tasks = tasksOf({ lock: () => ({ acquire, release: nothing }), close: nothing })
  const report = await tasks.saturate({ endAt: now() + 100e6, callers: 2, workMs: 1 })
  expect(report).toEqual({ holds: [], failed: calls })
})

it.each([
  [[1, 2, 3], 0],
  [[2, 1, 3], 1],
  [[3, 1, 2], 2],
  [[2, 3, 1], 1],
])('counts the overtaken calls if they start in the order %j', (order, overtaken) => {
  const calls = order.map((calledAt, start) => ({ calledAt, hold: [start] }))
  expect(countOvertaken(calls.toReversed())).toBe(overtaken)
})

describe('a turn that misses its deadline', () => {
  const serve = (client: Client) =>
    tasksOf(client).serve({
      arrivals: [{ atMs: 0, name: 'a', worker: 0 }],
      startAt: now(),
      workMs: 1,
      deadlineMs: 5,
    })

  it('releases a late grant before it ends, and does not count it', async () => {
    let releases = 0
    const lock: Client['lock'] = (_, signal) => ({
      acquire: async () => signal?.aborted === false && (await once(signal, 'abort')),
      release: async () => releases++,
    })
    expect(await serve({ lock, close: nothing })).toEqual({ served: [], operations: 0 })
    expect(releases).toBe(1)
  })

  it('stops retrying a row', async () => {
    const client = retriedLocks({ insert: async () => false, remove: nothing, close: nothing })
    expect(await serve(client)).toEqual({ served: [], operations: 0 })
  })
})
