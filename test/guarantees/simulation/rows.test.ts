/** Random histories of `scheduleEach`: rows change while replicas restart and their lists fail. */
import { nextTicks } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import { HOUR, MINUTE, type Tenant, Tenants } from '../../support/tenants.ts'
import { seed as chooseSeed } from '../../support/until.ts'

const SEED = chooseSeed(import.meta.url)
const HISTORIES = Number(process.env['HOLDFAST_ROW_HISTORIES'] ?? 2)
const END = 2 * HOUR
const CRONS = ['*/5 * * * *', '2-59/7 * * * *', '30 */10 * * * *']

/** Longer than a change can take to reach the replica that never fails. */
const MARGIN = 100_000

async function simulate(seed: number): Promise<{ runs: number; faults: string[] }> {
  const random = seededRandom(seed)
  const pick = <T>(items: readonly T[]) => items[Math.floor(random.fraction() * items.length)] as T
  const t = new Tenants()
  const ids = ['a', 'b', 'c', 'd', 'e', 'f']
  /** The successive states of each row. */
  const states = new Map(ids.map((id) => [id, [] as { from: number; cron: string | null }[]]))
  const runs: { id: string; tick: number; attempt: number }[] = []
  const faults: string[] = []
  /** A replica cannot tell when a row appeared during an outage of its list. */
  const outages: { from: number; to: number }[] = []
  t.table = []
  t.job = async ({ row, tick, attempt }) => {
    runs.push({ id: row.id as string, tick: tick.getTime(), attempt })
    if (Number(row.to) < tick.getTime()) faults.push(`${row.id} ran ${+tick} from an older list`)
    await t.work(random.fraction() * 3000)
    if (attempt === 1 && random.fraction() < 0.2) throw new Error('boom')
  }
  const start = (isFlaky: boolean) => {
    const replica = { failsUntil: 0, close: () => holdfast.close({ finishMs: 5000 }) }
    const list = async (): Promise<Tenant[]> => {
      const rows = t.table.map((row) => ({ ...row, to: `${t.clock.now()}` }))
      await t.work(random.fraction() * (isFlaky ? 8000 : 200))
      if (t.clock.now() >= replica.failsUntil) return rows
      outages.push({ from: t.clock.now() - MARGIN, to: replica.failsUntil + 20_000 })
      throw new Error('down')
    }
    const { holdfast } = t.start({ list, concurrency: 2, retries: 1, onError() {} })
    return replica
  }
  await t.until(1000)
  start(false)
  const flaky = [start(true), start(true)]
  while (t.clock.now() < END) {
    await t.clock.advance(Math.floor(random.fraction() * 90_000))
    const [roll, index, id] = [random.fraction(), pick([0, 1]), pick(ids)]
    if (roll < 0.1) void flaky.splice(index, 1, start(true))[0]?.close()
    else if (roll < 0.2)
      Object.assign(flaky[index] ?? {}, {
        failsUntil: t.clock.now() + random.fraction() * 15 * MINUTE,
      })
    else {
      const cron = pick([...CRONS, ...CRONS, null, undefined])
      t.table = [
        ...t.table.filter((row) => row.id !== id),
        ...(cron === undefined ? [] : [{ id, cron }]),
      ]
      states.get(id)?.push({ from: t.clock.now(), cron: cron ?? null })
    }
  }
  await t.clock.advance(4 * MINUTE)

  const keys = runs.map(({ id, tick, attempt }) => `${id} ${tick}/${attempt}`)
  faults.push(...keys.filter((key, i) => keys.indexOf(key) !== i).map((key) => `${key} ran twice`))
  for (const [id, changes] of states) {
    const ticks = runs.filter((run) => run.id === id).map(({ tick }) => tick)
    for (const [i, { from, cron }] of changes.entries()) {
      const to = (changes[i + 1]?.from ?? END) - MARGIN
      const wanted = nextTicks({ cron }, 30, new Date(from)).map(Number)
      const lost = wanted.filter(
        (tick) => tick > from + MARGIN && tick < to && !ticks.includes(tick),
      )
      const isUnknown = (tick: number) =>
        outages.some((each) => each.from < tick && each.to > to + MARGIN)
      const unwanted = ticks.filter(
        (tick) => tick > from && tick < to && !wanted.includes(tick) && !isUnknown(tick),
      )
      faults.push(...lost.map((tick) => `${id} lost ${tick}`))
      faults.push(...unwanted.map((tick) => `${id} ran ${tick}, while its timing was ${cron}`))
    }
  }
  const overdue = (await t.observer.jobs()).filter((job) => job.overdue)
  return {
    runs: runs.length,
    faults: [...faults, ...t.warnings, ...overdue.map(({ name }) => `${name} is overdue`)],
  }
}

it.each(Array.from({ length: HISTORIES }, (_, index) => SEED + index))(
  'repeats no tick, loses none and runs none for a row that is off, with seed %i',
  async (seed) => {
    const { runs, faults } = await simulate(seed)
    expect(faults).toEqual([])
    expect(runs).toBeGreaterThan(30)
  },
  120_000,
)
