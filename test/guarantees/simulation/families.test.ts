/**
 * Random histories of `scheduleEach`: rows change while replicas restart and their lists fail. With
 * an odd seed, an operator also defers, reruns and resumes the family.
 */
import { NonRetryableError, nextTicks } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import { warningsOf } from '../../support/jobs/jobs.ts'
import { HOUR, MINUTE, type Tenant, Tenants } from '../../support/jobs/tenants.ts'
import { seed as chooseSeed } from '../../support/random.ts'

const SEED = chooseSeed(import.meta.url)
const HISTORIES = Number(process.env['HOLDFAST_ROW_HISTORIES'] ?? 2)
const END = 2 * HOUR
const CRONS = ['*/5 * * * *', '2-59/7 * * * *', '30 */10 * * * *']

/** Longer than a change can take to reach the replica that never fails. */
const MARGIN = 100_000

/** Longer than a claim takes. */
const CLAIM_MS = 100

const BACKOFF = { retries: 3, retryDelayMs: 4000, maxRetryDelayMs: 10_000 }

/** They have no backoff and no permanent errors, which would change their course. */
const RARE_HISTORIES = [
  // A row is deleted and inserted again during one deferral.
  9007,
  // The same, with another timing.
  1_103_853_867,
  // A row returns with another timing, to replicas that have never listed it.
  2_460_197_293,
  // A row is off during a long outage of one replica's list, which a second fault has extended.
  4_059_507_769,
  // An edit is made and undone while one replica's list fails.
  9003,
  // A row returns with another timing, to a replica that forgot it when it was deleted.
  805,
]

interface RowState {
  readonly from: number
  /** `null` if the row is switched off, and `undefined` if it is deleted. */
  readonly cron: string | null | undefined
}

interface Period {
  readonly from: number
  to: number
}

interface Run {
  readonly id: string
  readonly tick: number
  readonly attempt: number
  readonly startedAt: number
}

interface Replica {
  failsUntil: number
  /** When each row first appeared in a successful call of its `list`. */
  readonly firstListed: Map<string, number>
  readonly warnings: string[]
}

class Operator {
  readonly #t: Tenants
  /** The last one has no end while the family is deferred. */
  readonly #deferrals: { from: number; to: number }[] = []

  constructor(t: Tenants) {
    this.#t = t
  }

  /** `roll` is a random fraction. */
  async act(roll: number): Promise<void> {
    const t = this.#t
    if (roll > 0.7) await t.settle(t.observer.retryFamily('r', { since: 0 }), 2000)
    if (roll < 0.25 && this.#open) await this.resume()
    else if (roll < 0.1) {
      const from = t.clock.now()
      const { status } = await t.settle(t.observer.deferFamily('r'))
      if (status === 'changed') this.#deferrals.push({ from, to: Number.POSITIVE_INFINITY })
    }
  }

  async resume(): Promise<void> {
    const [t, open] = [this.#t, this.#open]
    if (open === undefined) return
    open.to = t.clock.now()
    expect(await t.settle(t.observer.resumeFamily('r'))).toEqual({ status: 'changed' })
  }

  forbidsStart(time: number): boolean {
    return this.#deferrals.some(({ from, to }) => from + CLAIM_MS < time && time < to)
  }

  /** From when no deferral keeps a tick waiting. One that follows closely can hold it back again. */
  releaseOf(tick: number): number {
    return this.#deferrals.reduce(
      (time, { from, to }) => (from - MARGIN < time && time < to ? to : time),
      tick,
    )
  }

  get #open(): { to: number } | undefined {
    return this.#deferrals.find(({ to }) => to === Number.POSITIVE_INFINITY)
  }
}

/**
 * A deleted row is not switched off during a deferral. If it returns by the end of that, the latest
 * tick of its absence may run, by its old or its new timing. A row without a timing is off at once.
 */
function ticksOfDeferredAbsence(
  states: readonly RowState[],
  index: number,
  operator: Operator,
): number[] {
  const exists = ({ cron }: RowState): boolean => cron !== undefined
  const past = states.slice(0, index + 1)
  const deleted = past[past.findLastIndex(exists) + 1]
  const returned = states.slice(index).find(exists)
  if (deleted === undefined || !returned?.cron) return []
  if (operator.releaseOf(deleted.from) + MARGIN < returned.from) return []
  return [past.findLast(exists)?.cron ?? null, returned.cron].flatMap((cron) => {
    const ticks = nextTicks({ cron }, 30, new Date(deleted.from)).map(Number)
    return ticks.findLast((tick) => tick < returned.from) ?? []
  })
}

/** A timing that a row gets while a replica's list fails can count from the start of that outage. */
function isBackdated(
  { tick, startedAt }: Run,
  states: readonly RowState[],
  outages: readonly Period[],
): boolean {
  return states.some(({ from, cron }) => {
    const [first] = nextTicks({ cron: cron ?? null }, 1, new Date(tick - 1))
    const isLaterTiming = tick < from && from <= startedAt && first?.getTime() === tick
    return isLaterTiming && outages.some((outage) => outage.from < tick && from <= outage.to)
  })
}

/** Whether a warning reports the tick of a row that was deleted then, and new to the replica. */
function reportsAbsence(
  warning: string,
  { firstListed }: Replica,
  states: ReadonlyMap<string, RowState[]>,
): boolean {
  const pattern =
    /^job-missed: The run of job "r:(\w)" for (\S+) was skipped, because its row has returned/
  const [, id = '', tick = ''] = pattern.exec(warning) ?? []
  const state = states.get(id)?.findLast(({ from }) => from <= Date.parse(tick))
  const isNew = (firstListed.get(id) ?? 0) > Date.parse(tick)
  return state !== undefined && state.cron === undefined && isNew
}

async function simulate(seed: number): Promise<{ runs: number; faults: string[] }> {
  const random = seededRandom(seed)
  const pick = <T>(items: readonly T[]) => items[Math.floor(random.fraction() * items.length)] as T
  const t = new Tenants()
  const operator = new Operator(t)
  const hasOperator = seed % 2 === 1
  const hasBackoff = !RARE_HISTORIES.includes(seed)
  const succeeded = new Set<string>()
  /** The earliest time of the next automatic retry of each tick. */
  const retryAt = new Map<string, number>()
  const ids = ['a', 'b', 'c', 'd', 'e', 'f']
  /** The successive states of each row. */
  const states = new Map(ids.map((id) => [id, [] as RowState[]]))
  const runs: Run[] = []
  const faults: string[] = []
  const replicas: Replica[] = []
  const outages: Period[] = []
  t.table = []
  t.job = async ({ row, tick, attempt, manual }) => {
    const key = `${row.id} ${+tick}`
    runs.push({ id: row.id as string, tick: tick.getTime(), attempt, startedAt: t.clock.now() })
    if (Number(row.to) < tick.getTime()) faults.push(`${row.id} ran ${+tick} from an older list`)
    if (operator.forbidsStart(t.clock.now())) faults.push(`${row.id} ran ${+tick} while deferred`)
    if (succeeded.has(key)) faults.push(`${row.id} ran ${+tick} after a success`)
    if (!manual && t.clock.now() < (retryAt.get(key) ?? 0)) faults.push(`${key} was retried early`)
    await t.work(random.fraction() * 3000)
    if (hasBackoff && attempt <= 3 && random.fraction() < 0.3) {
      const isPermanent = random.fraction() < 0.2
      const waitMs = Math.min(BACKOFF.retryDelayMs * 2 ** (attempt - 1), BACKOFF.maxRetryDelayMs)
      // The history rounds the end of a run.
      retryAt.set(key, isPermanent ? Number.POSITIVE_INFINITY : t.clock.now() + waitMs - CLAIM_MS)
      throw isPermanent ? new NonRetryableError('revoked') : new Error('boom')
    }
    if (attempt === 1 && random.fraction() < 0.2) throw new Error('boom')
    // Only a rerun repairs a tick whose retry has failed.
    if (hasOperator && attempt === 2 && random.fraction() < 0.5) throw new Error('boom')
    succeeded.add(key)
  }
  const start = (isFlaky: boolean) => {
    const replica: Replica = { failsUntil: 0, firstListed: new Map(), warnings: [] }
    replicas.push(replica)
    let outage: Period | undefined
    let previous: Tenant[] = []
    const list = async (): Promise<Tenant[]> => {
      const rows = t.table.map((row) => ({ ...row, to: `${t.clock.now()}` }))
      await t.work(random.fraction() * (isFlaky ? 8000 : 200))
      const now = t.clock.now()
      if (outage !== undefined) outage.to = now
      if (now < replica.failsUntil) {
        if (outage === undefined) {
          outage = { from: now - MARGIN, to: now }
          outages.push(outage)
        }
        throw new Error('down')
      }
      outage = undefined
      for (const { id } of rows) {
        if (!replica.firstListed.has(`${id}`)) replica.firstListed.set(`${id}`, now)
      }
      // A replica forgets a row that is deleted after it was switched off.
      for (const { id, cron } of previous) {
        if (cron === null && !rows.some((row) => row.id === id)) replica.firstListed.delete(`${id}`)
      }
      previous = rows
      return rows
    }
    const retry = hasBackoff ? BACKOFF : { retries: 1 }
    const { holdfast } = t.start({ list, concurrency: 2, ...retry, onError() {} })
    warningsOf(holdfast, replica.warnings)
    return Object.assign(replica, { close: () => holdfast.close({ finishMs: 5000 }) })
  }
  await t.until(1000)
  start(false)
  const flaky = [start(true), start(true)]
  while (t.clock.now() < END) {
    await t.clock.advance(Math.floor(random.fraction() * 90_000))
    if (hasOperator) await operator.act(random.fraction())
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
      states.get(id)?.push({ from: t.clock.now(), cron })
    }
  }
  await operator.resume()
  await t.clock.advance(4 * MINUTE)

  const keys = runs.map(({ id, tick, attempt }) => `${id} ${tick}/${attempt}`)
  faults.push(...keys.filter((key, i) => keys.indexOf(key) !== i).map((key) => `${key} ran twice`))
  for (const [id, changes] of states) {
    const own = runs.filter((run) => run.id === id)
    const ticks = own.map(({ tick }) => tick)
    for (const [i, { from, cron }] of changes.entries()) {
      const to = (changes[i + 1]?.from ?? END) - MARGIN
      const wanted = nextTicks({ cron: cron ?? null }, 30, new Date(from)).map(Number)
      // Of the ticks that a deferral holds back, only the latest runs.
      const isOwed = (tick: number, next = Number.POSITIVE_INFINITY) =>
        tick > from + MARGIN && operator.releaseOf(tick) < Math.min(to, next - MARGIN)
      const lost = wanted.filter((tick, n) => isOwed(tick, wanted[n + 1]) && !ticks.includes(tick))
      const allowed = [...wanted, ...ticksOfDeferredAbsence(changes, i, operator)]
      const unwanted = own
        .filter(({ tick }) => tick > from && tick < to && !allowed.includes(tick))
        .filter((run) => !isBackdated(run, changes, outages))
      faults.push(...lost.map((tick) => `${id} lost ${tick}`))
      faults.push(...unwanted.map(({ tick }) => `${id} ran ${tick}, while its timing was ${cron}`))
    }
  }
  const overdue = (await t.observer.jobs()).filter((job) => job.overdue)
  const warnings = replicas.flatMap((replica) =>
    replica.warnings.filter((warning) => !reportsAbsence(warning, replica, states)),
  )
  return {
    runs: runs.length,
    faults: [
      ...faults,
      ...t.warnings,
      ...warnings,
      ...overdue.map(({ name }) => `${name} is overdue`),
    ],
  }
}

it.each([...RARE_HISTORIES, ...Array.from({ length: HISTORIES }, (_, index) => SEED + index)])(
  'repeats no tick, loses none, and runs an unwanted one only near an edit or after a failing list, with seed %i',
  async (seed) => {
    const { runs, faults } = await simulate(seed)
    expect(faults).toEqual([])
    expect(runs).toBeGreaterThan(30)
  },
  120_000,
)
