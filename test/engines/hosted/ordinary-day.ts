import { randomUUID } from 'node:crypto'
import { type ConnectOptions, connect, type Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect } from 'vitest'
import { until } from '../../support/until.ts'

const timeoutMs = 60_000

/** Long enough for a machine that stalls. */
export const LONG_TIMEOUTS = {
  ttlMs: timeoutMs,
  connectTimeoutMs: timeoutMs,
  commandTimeoutMs: timeoutMs,
  requestTimeoutMs: timeoutMs,
} as const

/** Returns the messages of the warnings that `action` causes. A process emits each only once. */
export async function warningsDuring(action: () => unknown): Promise<string[]> {
  const messages: string[] = []
  const record = ({ name, message }: Error) => name === 'HoldfastWarning' && messages.push(message)
  process.on('warning', record)
  try {
    await action()
    // Warnings are emitted on the next tick.
    await new Promise(setImmediate)
  } finally {
    process.off('warning', record)
  }
  return messages
}

/**
 * Uses locks, handoffs, `once`, an election and a schedule from two instances, in a namespace of
 * their own. Fails if a call fails or Holdfast logs a warning.
 */
export async function ordinaryDay(url: string, options: ConnectOptions = {}): Promise<void> {
  const settings = { ...LONG_TIMEOUTS, namespace: randomUUID(), ...options }
  const warnings = await warningsDuring(async () => {
    await using first = await connect(url, settings)
    await using second = await connect(url, settings)
    for (const name of ['order:1', 'order:2', 'order:3']) await handOff(first, second, name)
    for (const step of [contend, runOnce, elect, runSchedule]) await step(first, second)
  })
  expect(warnings).toEqual([])
}

/** Passes a lock from a holder to a waiter of another instance. */
export async function handOff(from: Holdfast, to: Holdfast, name: string): Promise<void> {
  const lease = await from.mutex(name).acquire()
  const next = to.mutex(name).run(({ fence }) => fence)
  await untilQueued(from, name)
  await lease.release()
  expect(await next).toBeGreaterThan(lease.fence)
}

async function untilQueued(holdfast: Holdfast, name: string): Promise<void> {
  const isQueued = async () => (await holdfast.inspect(name))?.waiting === 1
  await until(isQueued, { what: `a waiter for ${name}`, timeoutMs })
}

async function contend(first: Holdfast, second: Holdfast): Promise<void> {
  const counts = [0, 0, 0, 0]
  const increment = (holdfast: Holdfast, index: number) =>
    holdfast.mutex(`counter:${index}`).run(async (lease) => {
      const count = counts[index] as number
      await lease.renew()
      counts[index] = count + 1
    })
  const callers = [first, second, first, second]
  await Promise.all(callers.flatMap((each) => counts.map((_, index) => increment(each, index))))
  expect(counts).toEqual([4, 4, 4, 4])
}

/** The calls finish together, so that storing their results needs several connections. */
async function runOnce(first: Holdfast, second: Holdfast): Promise<void> {
  const keys = ['a', 'b', 'c', 'd', 'e', 'f']
  let started = 0
  const work = async (key: string) => {
    started += 1
    await until(() => started >= keys.length, { what: 'all calls to start', timeoutMs })
    return key
  }
  for (const holdfast of [first, second]) {
    const calls = keys.map((key) => holdfast.once(`payment:${key}`, () => work(key)))
    expect(await Promise.all(calls)).toEqual(keys)
  }
  expect(started).toBe(keys.length)
}

async function elect(first: Holdfast, second: Holdfast): Promise<void> {
  const terms: string[] = []
  const leading = first.election('leader').lead(async () => {
    terms.push('first')
    await untilQueued(first, 'leader')
    terms.push('resigned')
  })
  await Promise.race([leading, until(() => terms.length > 0, { what: 'a leader', timeoutMs })])
  await Promise.all([leading, second.election('leader').lead(() => terms.push('second'))])
  expect(terms).toEqual(['first', 'resigned', 'second'])
}

async function runSchedule(first: Holdfast, second: Holdfast): Promise<void> {
  const ticks: number[] = []
  const handles = [first, second].map((holdfast) =>
    schedule(holdfast, 'report', { everyMs: 250 }, ({ tick }) => ticks.push(tick.getTime())),
  )
  await until(() => ticks.length >= 2, { what: 'two ticks', timeoutMs })
  await Promise.all(handles.map((handle) => handle.stop()))
  expect(ticks).toEqual([...new Set(ticks)])
}
