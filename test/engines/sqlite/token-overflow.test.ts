import { queueEntry } from 'holdfast/testing'
import { afterEach, expect, it } from 'vitest'
import type { Engine, Held } from '../../../src/core/contract/engine.ts'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { Machine, scratch } from './support.ts'

/** The token that Holdfast 0.1.0 issues in the year 9999, which is not a safe integer. */
const FAR_FUTURE_TOKEN = Date.UTC(9999, 11, 30) * 1000

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

/** Writes the tokens that 0.1.0 would have stored with such a clock. */
function storeFarFutureTokens(path: string): void {
  const connection = loadBinding()(path)
  for (const [table, column] of [
    ['lock', 'fence'],
    ['lock', 'ticket'],
    ['holder', 'fence'],
    ['waiter', 'ticket'],
    ['rest', 'fence'],
  ]) {
    connection.prepare(`UPDATE ${table} SET ${column} = ?`).run(FAR_FUTURE_TOKEN)
  }
  expect(() => connection.prepare('SELECT fence FROM lock').all()).toThrow(/too large/)
  connection.close()
}

function open(machine: Machine, path: string): Engine {
  const engine = machine.engine(path)
  engines.push(engine)
  return engine
}

const shape = { kind: 'semaphore', capacity: 2 } as const

it('serves locks whose fencing tokens came from a clock in the far future', async () => {
  using files = scratch()
  const machine = new Machine()
  const engine = open(machine, files.path)
  const [free, held, pair] = [queueEntry('free'), queueEntry('held'), queueEntry('pair', { shape })]
  const fences = new Map<string, number>()
  for (const each of [free, held, pair]) {
    fences.set(each.name, ((await engine.acquire({ ...each, wait: false })) as Held).fence)
  }
  await engine.release(free)
  const waiter = queueEntry('held')
  await engine.acquire({ ...waiter, wait: true })
  storeFarFutureTokens(files.path)

  // Any of these calls may be the first to read such a token.
  const calls: readonly (() => Promise<unknown>)[] = [
    () => engine.acquire({ ...queueEntry('free'), wait: false }),
    () => engine.renew([held, pair]),
    () => engine.inspect('pair'),
    () => engine.release(pair),
  ]
  for (const call of calls) {
    await call()
    storeFarFutureTokens(files.path)
  }
  expect((await engine.list({ prefix: '', limit: 10 })).names).toEqual(['free', 'held'])
  expect(await engine.release(held)).toBe(true)
  const next = (await engine.wait(waiter, new AbortController().signal)) as Held
  expect(next.fence).toBeGreaterThan(fences.get('held') ?? Number.NaN)
  const after = (await engine.acquire({ ...queueEntry('pair', { shape }), wait: false })) as Held
  expect(after.fence).toBeGreaterThan(fences.get('pair') ?? Number.NaN)
  for (const { fence } of [next, after]) expect(Number.isSafeInteger(fence + 1)).toBe(true)
})

it('opens a file with far-future fencing tokens after a reboot', async () => {
  using files = scratch()
  const before = new Machine()
  const first = open(before, files.path)
  await first.acquire({ ...queueEntry('a', { minHoldMs: 1000 }), wait: false })
  storeFarFutureTokens(files.path)
  const after = new Machine()
  after.boot = 'second boot'
  const second = open(after, files.path)
  expect((await second.inspect('a'))?.capacity).toBe(1)
})
