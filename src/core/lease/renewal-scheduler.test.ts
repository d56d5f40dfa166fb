import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, it } from 'vitest'
import { traces } from '../../system/traces.ts'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import type {
  Engine,
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../contract/engine.ts'
import { EngineError } from '../contract/errors.ts'
import { Reentry } from '../runtime/reentry.ts'
import { type RenewalParticipant, RenewalScheduler } from './renewal-scheduler.ts'

const HELD: EntryStatus = { state: 'held', fence: 1, deadline: 0 }

function setup(renew: Engine['renew']) {
  const clock = new SimulatedClock()
  const calls: { at: number; names: string[] }[] = []
  const engine = {
    name: 'fake',
    renew: async (entries: readonly QueueEntry[], onStatus?: StatusListener) => {
      calls.push({ at: clock.now(), names: entries.map(({ name }) => name) })
      return await renew(entries, onStatus)
    },
  } as unknown as Engine
  const scheduler = new RenewalScheduler(
    engine,
    clock,
    traces.renew,
    new Reentry(new AsyncLocalStorage()),
  )
  const log: string[] = []
  const participant = (
    name: string,
    deadline = Number.POSITIVE_INFINITY,
    onStatus: (status: EntryStatus | Unknown) => void = () => {},
  ): RenewalParticipant => {
    const created: RenewalParticipant = {
      entry: { name } as QueueEntry,
      leased: false,
      inCriticalSection: false,
      deadline,
      onStatus: (status) => {
        log.push(`${name} ${status.state} at ${clock.now()}`)
        onStatus(status)
      },
      expire: () => log.push(`${name} expired at ${clock.now()}`),
      shutdown: async () => {},
    }
    scheduler.add(created)
    return created
  }
  return { clock, calls, scheduler, log, participant }
}

const allHeld = async (entries: readonly QueueEntry[]) => entries.map(() => HELD)

describe('renewals', () => {
  it('are sent when due, together with those that are almost due', async () => {
    const { clock, calls, scheduler, participant } = setup(allHeld)
    scheduler.schedule(participant('a'), 100)
    scheduler.schedule(participant('b'), 150, 60)
    scheduler.schedule(participant('c'), 150, 40)
    await clock.advance(200)
    expect(calls).toEqual([
      { at: 100, names: ['a', 'b'] },
      { at: 150, names: ['c'] },
    ])
  })

  it('are sent in batches of at most 250', async () => {
    const { clock, calls, scheduler, participant } = setup(allHeld)
    for (let at = 0; at < 501; at++) scheduler.schedule(participant(`${at}`), 10)
    await clock.advance(20)
    expect(calls.map(({ names }) => names.length)).toEqual([250, 250, 1])
    const { clock: next, calls: full, scheduler: other, participant: more } = setup(allHeld)
    for (let at = 0; at < 250; at++) other.schedule(more(`${at}`), 10)
    await next.advance(20)
    expect(full.map(({ names }) => names.length)).toEqual([250])
  })

  it('are not sent again until the reply arrives', async () => {
    let reply: (() => void) | undefined
    const { clock, calls, scheduler, participant } = setup(async (entries) => {
      await new Promise<void>((resolve) => {
        reply = resolve
      })
      return await allHeld(entries)
    })
    const a = participant('a')
    scheduler.schedule(a, 10)
    await clock.advance(10)
    scheduler.schedule(a, 10)
    await clock.advance(100)
    expect(calls.length).toBe(1)
    reply?.()
    await clock.advance(0)
    expect(calls.length).toBe(2)
  })

  it('are sent immediately on pollNow(), or after the request in flight', async () => {
    const replies: (() => void)[] = []
    const { clock, calls, scheduler, participant } = setup(async (entries) => {
      await new Promise<void>((resolve) => replies.push(resolve))
      return await allHeld(entries)
    })
    // Each reply schedules the next regular poll.
    const a: RenewalParticipant = participant('a', undefined, () =>
      scheduler.schedule(a, 1000, 500),
    )
    scheduler.schedule(a, 10)
    await clock.advance(10)
    scheduler.pollNow(a)
    await clock.advance(20)
    expect(calls.length).toBe(1)
    replies.shift()?.()
    await clock.advance(0)
    expect(calls.map(({ at }) => at)).toEqual([10, 30])
    replies.shift()?.()
    await clock.advance(100)
    // Scheduling after pollNow() does not postpone the poll either.
    scheduler.pollNow(a)
    scheduler.schedule(a, 1000)
    await clock.advance(5)
    expect(calls.map(({ at }) => at)).toEqual([10, 30, 130])
    replies.shift()?.()
    await clock.advance(900)
    expect(calls.length).toBe(3)
    scheduler.remove(a)
    scheduler.pollNow(a)
    await clock.advance(2000)
    expect(calls.length).toBe(3)
  })

  it('are not sent for a removed participant', async () => {
    const { clock, calls, log, scheduler, participant } = setup(allHeld)
    const a = participant('a')
    scheduler.schedule(a, 10)
    scheduler.remove(a)
    scheduler.schedule(a, 10)
    await clock.advance(20)
    expect(calls).toEqual([])
    const b = participant('b')
    scheduler.schedule(b, 10)
    const under = clock.advance(10)
    await under
    scheduler.remove(b)
    expect(log).toEqual(['b held at 30'])
  })

  it('report status unknown and the error to every participant on failure', async () => {
    const seen: Unknown[] = []
    const fail = (error: unknown) => {
      const { clock, scheduler, participant } = setup(async () => {
        throw error as Error
      })
      const keep = (status: EntryStatus | Unknown) => seen.push(status as Unknown)
      for (const name of ['a', 'b']) scheduler.schedule(participant(name, undefined, keep), 1)
      return clock.advance(2)
    }
    const known = new EngineError({
      engine: 'fake',
      operation: 'renew',
      outcome: 'none',
      transient: true,
      problem: 'refused',
    })
    await fail(known)
    await fail(new TypeError('a bug'))
    await fail('text')
    expect(seen.map(({ state }) => state)).toEqual(Array(6).fill('unknown'))
    expect(seen[0]?.error).toBe(known)
    expect(seen[2]?.error).toMatchObject({ operation: 'renew', outcome: 'unknown', engine: 'fake' })
    expect(seen[2]?.error.message).toContain('a bug')
    expect(seen[4]?.error.message).toContain('text')
  })

  it('skip the remaining participants if the reply has too few statuses', async () => {
    const { clock, log, scheduler, participant } = setup(async () => [HELD])
    for (const name of ['a', 'b']) scheduler.schedule(participant(name), 1)
    await clock.advance(5)
    expect(log).toEqual(['a held at 1'])
  })
})

describe('deadlines', () => {
  it('expire a participant on time, before its renewal is sent', async () => {
    const { clock, calls, log, scheduler, participant } = setup(allHeld)
    scheduler.schedule(participant('a', 50), 50)
    participant('b', 70)
    await clock.advance(100)
    expect(log).toEqual(['a expired at 50', 'b expired at 70'])
    expect(calls).toEqual([])
    expect(scheduler.participants).toEqual([])
  })

  it('follow a participant that extends its deadline', async () => {
    const { clock, log, scheduler, participant } = setup(allHeld)
    const created = participant('a', 50)
    scheduler.schedule(created, 10)
    await clock.advance(10)
    log.length = 0
    Object.assign(created, { deadline: 90 })
    await clock.advance(70)
    expect(log).toEqual([])
    await clock.advance(20)
    expect(log).toEqual(['a expired at 90'])
    expect(scheduler.participants).toEqual([])
  })

  it('do not fire after close()', async () => {
    const { clock, log, scheduler, participant } = setup(allHeld)
    participant('a', 50)
    scheduler.close()
    scheduler.close()
    await clock.advance(100)
    expect(log).toEqual([])
    expect(clock.timers).toBe(0)
  })

  it('share one timer', async () => {
    const { clock, scheduler, participant } = setup(allHeld)
    for (let at = 0; at < 100; at++) scheduler.schedule(participant(`${at}`, 1000 - at), 500 - at)
    expect(clock.timers).toBe(1)
    await clock.advance(450)
    expect(clock.timers).toBe(1)
  })
})

describe('under load', () => {
  function loaded(renew: Engine['renew']) {
    const { clock, calls, scheduler, participant } = setup(renew)
    /** Adds leases that are due in 10 ms and retry a failure after 1 ms. */
    const hold = (name: string, count: number, deadline = 10_000) =>
      Array.from({ length: count }, () => {
        const lease: RenewalParticipant = participant(name, deadline, ({ state }) => {
          if (state === 'unknown') scheduler.schedule(lease, 1)
        })
        scheduler.schedule(Object.assign(lease, { leased: true }), 10)
        return lease
      })
    return { clock, scheduler, participant, hold, sent: () => calls.flatMap(({ names }) => names) }
  }

  it('does not visit participants that are not due', async () => {
    const { clock, scheduler, participant, sent } = loaded(allHeld)
    const idle = [participant('pending'), participant('timed', 5000), participant('later', 5000)]
    scheduler.schedule(idle[2] as RenewalParticipant, 3000, 1000)
    const poller: RenewalParticipant = participant('a', undefined, () =>
      scheduler.schedule(poller, 20),
    )
    scheduler.schedule(poller, 20)
    await clock.advance(20)
    let reads = 0
    for (const each of idle) Object.defineProperty(each, 'deadline', { get: () => 5000 + reads++ })
    await clock.advance(200)
    expect([sent().length, reads]).toEqual([11, 0])
  })

  it('bounds renewals in flight, and sends urgent holders first and waiters last', async () => {
    const replies: (() => void)[] = []
    const { clock, scheduler, participant, hold, sent } = loaded(
      (entries) => new Promise((resolve) => replies.push(() => resolve(allHeld(entries)))),
    )
    scheduler.schedule(participant('waiter'), 10)
    hold('long', 2300)
    hold('short', 1, 500)
    const [removed, stopped, polled] = hold('last', 3, Number.POSITIVE_INFINITY) as [
      RenewalParticipant,
      RenewalParticipant,
      RenewalParticipant,
    ]
    await clock.advance(100)
    expect([sent().length, sent()[0], sent().at(-1)]).toEqual([2001, 'short', 'waiter'])
    scheduler.remove(removed)
    scheduler.schedule(stopped, Number.POSITIVE_INFINITY)
    scheduler.pollNow(polled)
    for (const total of [2251, 2303, 2303]) {
      replies.shift()?.()
      await clock.advance(1)
      expect(sent().length).toBe(total)
    }
  })

  it('paces retries while the engine fails fast', async () => {
    const { clock, hold, sent } = loaded(() => Promise.reject(new Error('refused')))
    hold('a', 3000)
    await clock.advance(250)
    const before = sent().length
    await clock.advance(200)
    expect(sent().length - before).toBe(4000)
  })

  it('keeps renewing on healthy shards while another does not respond', async () => {
    const { clock, scheduler, hold, sent } = loaded((entries, onStatus) => {
      entries.forEach(({ name }, index) => {
        if (name === 'healthy') onStatus?.(index, HELD)
      })
      return new Promise(() => {})
    })
    const leases = Array.from({ length: 30 }, () => [...hold('dead', 99), ...hold('healthy', 1)])
    await clock.advance(20)
    for (const lease of leases.flat()) scheduler.schedule(lease, 10)
    await clock.advance(20)
    expect(sent().filter((name) => name === 'healthy').length).toBe(60)
  })

  it('catches up with the whole backlog after a blocked event loop', async () => {
    const { clock, scheduler, hold, sent } = loaded(allHeld)
    hold('a', 4100)
    const now = clock.now.bind(clock)
    clock.now = () => now() + 100
    const caughtUp = scheduler.catchUp().then(() => sent().length)
    await clock.advance(10)
    expect(await caughtUp).toBe(4100)
  })
})
