// @module-tag mocks
import { beforeEach, expect, it, vi } from 'vitest'
import { captureStreams } from '../../../../test/support/captured-streams.ts'
import { memory } from '../../../engines/memory/index.ts'
import { createHoldfast, type Holdfast } from '../../../index.ts'
import { SimulatedClock } from '../../../testing/index.ts'
import { status } from './index.ts'

vi.mock('../../common/connection.ts', () => ({
  withHoldfast: (_url: unknown, _options: unknown, work: (holdfast: Holdfast) => unknown) =>
    work(holdfast),
}))

let clock: SimulatedClock
let holdfast: Holdfast

beforeEach(() => {
  clock = new SimulatedClock()
  holdfast = createHoldfast({ engine: memory({ clock }), clock, ttlMs: 3_600_000 })
})

async function check(...flags: string[]): Promise<{ code: number; out: string }> {
  const streams = captureStreams({ HOLDFAST_URL: 'sqlite:' })
  const code = await status(['--check', ...flags], streams)
  return { code, out: streams.read().out.replace(/\s+/g, ' ') }
}

const result = (code: number, text: string): object => ({
  code,
  out: expect.stringContaining(text),
})

it('mentions a lease of over a minute that has no limit, and passes', async () => {
  await holdfast.mutex('stock').acquire()
  await clock.advance(59_000)
  expect(await check()).toEqual(result(0, 'Problems none found Locks'))
  await clock.advance(61_000)
  const mention = 'none found, but stock has been held for 2 min (see --long-hold) Locks'
  expect(await check()).toEqual(result(0, mention))
  expect(await check('--long-hold', 'other=1s')).toEqual(result(0, mention))
  for (const flags of [['--long-hold=1h'], ['--long-hold=off'], ['other']]) {
    expect(await check(...flags)).toEqual(result(0, 'Problems none found Locks'))
  }
})

it('applies the longest prefix, across repeated flags', async () => {
  for (const name of ['stock', 'export:1', 'export:fast:1', 'leader']) {
    await holdfast.mutex(name).acquire()
  }
  await clock.advance(900_000)
  const flags = ['--long-hold=10m,export:=2h', '--long-hold=export:fast:=1m,leader=off']
  const { code, out } = await check('--json', ...flags)
  const names = JSON.parse(out).problems.map((problem: { names: string[] }) => problem.names)
  expect([code, names.flat().sort()]).toEqual([1, ['export:fast:1', 'stock']])
})

it('prints a long hold with only the documented JSON fields', async () => {
  const { fence } = await holdfast.mutex('stock').acquire()
  await clock.advance(120_000)
  const plain = JSON.parse((await check('--json')).out)
  const limited = JSON.parse((await check('--json', '--long-hold=1m')).out)
  expect(JSON.stringify(plain)).not.toContain('"oldHold"')
  expect({ ...limited, problems: [] }).toEqual(plain)
  expect(limited.problems).toEqual([
    {
      type: 'long-hold',
      title: 'Long hold',
      names: ['stock'],
      message: expect.stringMatching(/^stock, held for 2 min by .*; 0 waiters$/),
      ageMs: 120_000,
      cause: expect.stringContaining('"stock" is held by'),
      advice: expect.stringContaining('give this name its own limit'),
      command: `holdfast release --force --fence ${fence} stock`,
    },
  ])
})

it('says which other problem a lock has, instead of only repeating its name', async () => {
  await holdfast.mutex('stock').acquire()
  await clock.advance(1000)
  void holdfast.mutex('stock').acquire({ timeoutMs: Infinity })
  await clock.advance(120_000)
  const text = '1 waiter 1 more with this cause: stock (long wait)'
  expect(await check('--long-hold=1m')).toEqual(result(1, text))
})
