import { queueEntry } from 'holdfast/testing'
import { afterEach, expect, it } from 'vitest'
import type { Engine, Held } from '../../../src/core/contract/engine.ts'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { Machine, scratch } from './support.ts'

/** What Holdfast 0.1.0 draws in the year 9999: beyond what JavaScript counts to. */
const FAR = Date.UTC(9999, 11, 30) * 1000

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

/** Leaves what 0.1.0 leaves of these locks when it used them with such a clock. */
function drawFar(path: string): void {
  const connection = loadBinding()(path)
  for (const [table, column] of [
    ['lock', 'fence'],
    ['lock', 'ticket'],
    ['holder', 'fence'],
    ['waiter', 'ticket'],
    ['rest', 'fence'],
  ]) {
    connection.prepare(`UPDATE ${table} SET ${column} = ?`).run(FAR)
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

it('serves locks whose fences were drawn from a clock far ahead', async () => {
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
  drawFar(files.path)

  // Each of them may be the first call that meets such a number.
  const calls: readonly (() => Promise<unknown>)[] = [
    () => engine.acquire({ ...queueEntry('free'), wait: false }),
    () => engine.renew([held, pair]),
    () => engine.inspect('pair'),
    () => engine.release(pair),
  ]
  for (const call of calls) {
    await call()
    drawFar(files.path)
  }
  expect((await engine.list({ prefix: '', limit: 10 })).names).toEqual(['free', 'held'])
  expect(await engine.release(held)).toBe(true)
  const next = (await engine.wait(waiter, new AbortController().signal)) as Held
  expect(next.fence).toBeGreaterThan(fences.get('held') ?? Number.NaN)
  const after = (await engine.acquire({ ...queueEntry('pair', { shape }), wait: false })) as Held
  expect(after.fence).toBeGreaterThan(fences.get('pair') ?? Number.NaN)
  for (const { fence } of [next, after]) expect(Number.isSafeInteger(fence + 1)).toBe(true)
})

it('opens a file with such fences after the machine was started anew', async () => {
  using files = scratch()
  const before = new Machine()
  const first = open(before, files.path)
  await first.acquire({ ...queueEntry('a', { minHoldMs: 1000 }), wait: false })
  drawFar(files.path)
  const after = new Machine()
  after.boot = 'second boot'
  const second = open(after, files.path)
  expect((await second.inspect('a'))?.capacity).toBe(1)
})
