/**
 * Interrupts the process that runs a tick at every await point, and checks what became of each
 * tick. An await point is a request to the engine, its reply, or the job's start or end, followed
 * by a number of microtasks.
 */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import * as current from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { schedule as currentSchedule, NonRetryableError } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { sleep } from '../../../src/core/contract/clock.ts'
import { SimulatedClock, seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import { declareShared } from '../../support/callbacks.ts'
import { randomFrom, seed } from '../../support/random.ts'

/** The folder of another build to test instead, such as an earlier release. */
const BUILD = process.env['HOLDFAST_BUILD_DIR']
/** Tries every number of microtasks, instead of a random sample. */
const IS_FULL = process.env['HOLDFAST_EVERY_MICROTASK'] === '1'

const load = BUILD && createRequire(join(BUILD, 'package.json'))
const { createHoldfast }: typeof current = load ? load('holdfast') : current
const schedule: typeof currentSchedule = load ? load('holdfast/schedule').schedule : currentSchedule

const PERIOD_MS = 60_000
const TICK = PERIOD_MS
const TICKS = [1, 2, 3].map((index) => index * PERIOD_MS)
const END = 3.9 * PERIOD_MS
/** Just before the victim polls the controls, so that it is the first to see the request. */
const REQUEST = 79_001
/** More than pass between any two boundaries. */
const MICROTASKS = 40

type Options = Parameters<typeof schedule>[2]
type Health = 'up' | 'stalled' | 'dead'

interface Call {
  readonly tick: number
  readonly attempt: number
  readonly startedAt: number
  hasReturned: boolean
}

class World {
  readonly clock = new SimulatedClock()
  readonly store = new MemoryStore({ clock: this.clock, nowMicros: () => this.clock.now() * 1000 })
  readonly calls: Call[] = []
  readonly errors: unknown[] = []
  readonly warnings: string[] = []
  readonly pending = new Set<string>()
  /** What an attempt at `TICK` throws after its work. */
  errorOf: (attempt: number) => Error | undefined = () => undefined
  readonly random

  constructor(start: number) {
    this.random = seededRandom(start)
  }

  /** Tracks a call that has to settle. */
  settles(what: string, promise: Promise<unknown>): void {
    this.pending.add(what)
    void promise.then(() => this.pending.delete(what))
  }

  startsOf(tick: number): number {
    return this.calls.filter((call) => call.tick === tick).length
  }
}

class Machine {
  health: Health = 'up'
  hangsOnce = false
  /** If set, the job takes this long and ignores its signal. */
  uninterruptibleMs: number | undefined
  onBoundary = (): void => {}
  readonly holdfast: current.Holdfast
  readonly #world: World
  readonly #latencyMs: number

  constructor(world: World, latencyMs: number) {
    const { clock, store, random, warnings } = world
    this.#world = world
    this.#latencyMs = latencyMs
    const engine = memory({ clock, store })
    declareShared(engine)
    for (const method of ['acquire', 'renew', 'release']) this.#intercept(engine, method)
    for (const method of ['read', 'write']) this.#intercept(engine.records as object, method)
    this.holdfast = createHoldfast({ engine, clock, random })
    Object.assign(this.holdfast.runtime, {
      warn: ({ code }: current.Finding) => warnings.push(code),
    })
  }

  #intercept(target: object, method: string): void {
    const send = Reflect.get(target, method).bind(target)
    Reflect.set(target, method, async (...args: unknown[]) => {
      await this.#travel()
      const reply = await send(...args)
      await this.#travel()
      this.onBoundary()
      return reply
    })
  }

  async #travel(): Promise<void> {
    this.onBoundary()
    do await sleep(this.#world.clock, this.health === 'up' ? this.#latencyMs : 1000)
    while (this.health === 'stalled')
    if (this.health === 'dead') await new Promise(() => {})
  }

  schedule(options: Options) {
    const { calls, clock, errors } = this.#world
    const onError = (error: unknown) => errors.push(error)
    return schedule(this.holdfast, 'job', { ...options, onError }, async (context) => {
      if (this.health === 'dead') return
      const { tick, attempt } = context
      const call = { tick: tick.getTime(), attempt, startedAt: clock.now(), hasReturned: false }
      calls.push(call)
      this.onBoundary()
      if (this.hangsOnce) {
        this.hangsOnce = false
        await new Promise(() => {})
      }
      if (this.uninterruptibleMs) await sleep(clock, this.uninterruptibleMs)
      else await sleep(clock, 200, context.signal)
      const error = call.tick === TICK && this.#world.errorOf(attempt)
      if (error) throw error
      call.hasReturned = true
      this.onBoundary()
    })
  }
}

interface Stage {
  readonly world: World
  readonly victim: Machine
  readonly handle: { stop(): Promise<void> }
  readonly options: Options
}

interface Scenario {
  readonly options?: Partial<Options>
  /** Whether a second machine, with a slower network, is up from the start. */
  readonly hasPeer: boolean
  /** Whether to interrupt a manual run instead of a tick. */
  readonly hasRequest?: boolean
  readonly prepare?: (stage: Stage) => void
  readonly event: (stage: Stage) => void
  /** The first violation, besides those that apply to every scenario. */
  readonly check: (world: World, report: current.JobReport) => string | false
}

const replace = ({ world, options }: Stage, timing?: object) =>
  new Machine(world, 1).schedule({ ...options, ...timing } as Options)

const drain = ({ world, victim }: Stage) =>
  world.settles('close', victim.holdfast.close({ finishMs: 25_000 }))

const everyTickRan = (world: World) =>
  TICKS.some((tick) => world.startsOf(tick) !== 1) && 'a tick did not run exactly once'

const everyTickSucceeded = ({ calls }: World) =>
  TICKS.some((tick) => !calls.some((call) => call.tick === tick && call.hasReturned)) &&
  'a tick did not succeed'

const operator = ({ world }: Stage) => new Machine(world, 0).holdfast

const requestRan = (world: World) =>
  everyTickRan(world) || (world.startsOf(REQUEST) !== 1 && 'the request did not run exactly once')

/** The same event during a manual run. */
const withRequest = (scenario: Scenario | undefined, check: Scenario['check'] = requestRan) =>
  ({ ...scenario, hasRequest: true, check }) as Scenario

/** Closes during a run that ignores its signal, while a second machine is ready to retry it. */
const closingDuring = (workMs: number, finishMs: number): Scenario => ({
  options: { retries: 1, retryDelayMs: 0 },
  hasPeer: true,
  prepare: ({ victim }) => void Object.assign(victim, { uninterruptibleMs: workMs }),
  // Like a signal handler. A job that calls `close` itself is not waited for.
  event: ({ world, victim: { holdfast } }) =>
    holdfast.runtime.reentry.runOutside(() => world.settles('close', holdfast.close({ finishMs }))),
  check: (world) => {
    const [first, retry] = world.calls.filter(({ tick }) => tick === TICK)
    const overlaps = first && retry && retry.startedAt < first.startedAt + workMs
    return (overlaps && 'the retry overlapped the first attempt') || everyTickSucceeded(world)
  },
})

const LATER = { everyMs: undefined, cron: '30 * * * * *' }

const SCENARIOS: Record<string, Scenario> = {
  'a graceful shutdown beside a second machine': {
    hasPeer: true,
    event: drain,
    check: everyTickRan,
  },
  'a graceful shutdown before the replacement starts': {
    options: { catchUp: true },
    hasPeer: false,
    event: (stage) => {
      drain(stage)
      stage.world.clock.setTimer(() => replace(stage), 5000)
    },
    check: everyTickSucceeded,
  },
  'stop()': {
    hasPeer: true,
    event: ({ world, handle }) => world.settles('stop', handle.stop()),
    check: (world) => everyTickRan(world) || everyTickSucceeded(world),
  },
  'close() without finishMs': {
    hasPeer: true,
    event: ({ world, victim }) => world.settles('close', victim.holdfast.close()),
    check: everyTickRan,
  },
  'close() during a run that ignores its signal': closingDuring(900, 0),
  'a run that outlasts finishMs': closingDuring(5500, 100),
  'a kill': {
    hasPeer: true,
    event: ({ victim }) => void Object.assign(victim, { health: 'dead' }),
    check: (world, { runs }) =>
      world.startsOf(TICK) === 0 &&
      runs.at(-1)?.outcome !== 'interrupted' &&
      'the tick neither ran nor is listed as interrupted',
  },
  'a kill, with retries': {
    options: { retries: 1 },
    hasPeer: true,
    event: ({ victim }) => void Object.assign(victim, { health: 'dead' }),
    check: everyTickSucceeded,
  },
  'a kill, with backoff and a permanent error': {
    options: { retries: 5, retryDelayMs: 1000, maxRetryDelayMs: 10_000 },
    hasPeer: true,
    prepare: ({ world }) => {
      world.errorOf = (attempt) => (attempt < 3 ? new Error('503') : new NonRetryableError('401'))
    },
    event: ({ victim }) => void Object.assign(victim, { health: 'dead' }),
    check: (world, { runs }) => {
      const attempts = runs.filter(({ tick }) => tick === TICK).reverse()
      const isEarly = ({ startedAt }: current.JobRun, index: number) =>
        index > 0 && startedAt < attempts[index - 1]!.startedAt + 500 * 2 ** index
      const final = attempts.find(({ failure }) => failure?.name === 'NonRetryableError')
      return (
        (attempts.some(isEarly) && 'a wait did not double') ||
        (final !== attempts.at(-1) && 'the retries did not end with the permanent error') ||
        (TICKS.slice(1).some((tick) => world.startsOf(tick) !== 1) && 'a later tick did not run')
      )
    },
  },
  'a network that hangs for longer than the lease': {
    hasPeer: true,
    event: ({ world, victim }) => {
      victim.health = 'stalled'
      world.clock.setTimer(() => Object.assign(victim, { health: 'up' }), 30_000)
    },
    check: everyTickRan,
  },
  'a hung run': {
    options: { maxHoldMs: 5000 },
    hasPeer: false,
    event: ({ victim }) => void Object.assign(victim, { hangsOnce: true }),
    check: (world) => everyTickRan(world) || (world.errors.length !== 1 && 'it was not reported'),
  },
  'stop() around a hung run': {
    options: { maxHoldMs: 5000 },
    hasPeer: true,
    prepare: ({ victim }) => void Object.assign(victim, { hangsOnce: true }),
    event: ({ world, handle }) => world.settles('stop', handle.stop()),
    check: everyTickRan,
  },
  'a new timing beside the old one': {
    hasPeer: false,
    event: (stage) => void replace(stage, LATER),
    check: ({ calls, warnings }) =>
      (calls.map(({ tick }) => tick / 1000).join() !== '60,90,150,210' && 'the wrong ticks ran') ||
      (!warnings.includes('job-conflict') && 'it was not reported'),
  },
  'a deployment that interrupts the run and changes the timing': {
    options: { retries: 1, catchUp: true },
    hasPeer: false,
    event: (stage) => {
      stage.world.settles('close', stage.victim.holdfast.close())
      replace(stage, LATER)
    },
    check: ({ calls }) =>
      !calls.some(({ tick, hasReturned }) => tick === TICK && hasReturned) && 'the tick was lost',
  },
}

Object.assign(SCENARIOS, {
  'a graceful shutdown during a manual run': withRequest(
    SCENARIOS['a graceful shutdown beside a second machine'],
  ),
  'close() during a manual run': withRequest(SCENARIOS['close() without finishMs']),
  'a network that hangs during a manual run': withRequest(
    SCENARIOS['a network that hangs for longer than the lease'],
  ),
  'a kill during a manual run, with retries': withRequest(
    SCENARIOS['a kill, with retries'],
    ({ calls }) =>
      !calls.some(({ tick, hasReturned }) => tick === REQUEST && hasReturned) &&
      'the request was lost',
  ),
  'a request during a tick': {
    hasPeer: true,
    event: (stage) => stage.world.settles('runJob', operator(stage).runJob('job')),
    check: (world, { runs }) =>
      everyTickRan(world) ||
      (runs.filter(({ manual }) => manual).length !== 1 && 'the request did not run exactly once'),
  },
  'a pause during a tick': {
    hasPeer: true,
    event: (stage) => {
      const { world } = stage
      world.settles('pauseJob', operator(stage).pauseJob('job'))
      world.clock.setTimer(() => void operator(stage).resumeJob('job'), 1.5 * PERIOD_MS)
    },
    check: (world, { skipped }) =>
      (world.startsOf(2 * TICK) > 0 && 'a tick ran during the pause') ||
      (!skipped.some(({ to, reason }) => to === 2 * TICK && reason === 'paused') &&
        'the pause is not in the history') ||
      (world.startsOf(3 * TICK) !== 1 && 'the job did not resume'),
  },
} satisfies Record<string, Scenario>)

function violationOfAny(world: World, { runs, skipped }: current.JobReport): string | false {
  const { calls, pending } = world
  if (pending.size > 0) return `${[...pending].join()} did not settle`
  if (new Set(calls.map(({ tick, attempt }) => `${tick}/${attempt}`)).size < calls.length) {
    return 'an attempt ran twice'
  }
  for (const { tick, attempt, outcome } of runs) {
    const call = calls.find((each) => each.tick === tick && each.attempt === attempt)
    if (outcome === 'running') return 'a run never ended'
    if (outcome === 'succeeded' && !call?.hasReturned) return 'a success is false'
  }
  const isSkipped = (tick: number) => skipped.some(({ from, to }) => from <= tick && tick <= to)
  if (runs.some(({ tick }) => isSkipped(tick))) return 'a tick both ran and was skipped'
  const isListed = (tick: number) => runs.some((run) => run.tick === tick) || isSkipped(tick)
  return !isListed(TICK) && 'the tick is not in the history'
}

/** Resolves to the violation, or to `undefined` if the tick has fewer boundaries than `boundary`. */
async function simulate(scenario: Scenario, start: number, boundary: number, microtasks: number) {
  const world = new World(start)
  const { clock } = world
  await clock.advance(1000)
  const options = { everyMs: PERIOD_MS, ...scenario.options } as Options
  const victim = new Machine(world, 1)
  const stage = { world, victim, options, handle: victim.schedule(options) }
  if (scenario.hasPeer)
    new Machine(world, 5 + Math.floor(world.random.fraction() * 20)).schedule(options)
  scenario.prepare?.(stage)
  await clock.advance((scenario.hasRequest ? REQUEST : TICK - 100) - clock.now())
  if (scenario.hasRequest) world.settles('runJob', operator(stage).runJob('job'))
  let left = boundary
  const after = (count: number): unknown =>
    count === 0 ? scenario.event(stage) : Promise.resolve(count - 1).then(after)
  victim.onBoundary = () => void (left-- === 0 && after(microtasks))
  await clock.advance(6000)
  if (left >= 0) return undefined
  await clock.advance(END - clock.now())
  const observer = createHoldfast({ engine: memory({ clock, store: world.store }), clock })
  const report = (await observer.jobs())[0] as current.JobReport
  return scenario.check(world, report) || violationOfAny(world, report)
}

it.each(Object.keys(SCENARIOS))('accounts for every tick after %s', async (name) => {
  const random = randomFrom(seed(import.meta.url))
  const violations: string[] = []
  let histories = 0
  for (let boundary = 0, hasMore = true; hasMore; boundary++) {
    const counts = IS_FULL
      ? Array.from({ length: MICROTASKS }, (_, count) => count)
      : [0, 1 + Math.floor(random() * MICROTASKS)]
    for (const count of counts) {
      const start = Math.floor(random() * 2 ** 32)
      const violation = await simulate(SCENARIOS[name] as Scenario, start, boundary, count)
      hasMore = violation !== undefined
      if (!hasMore) break
      histories++
      if (violation) violations.push(`boundary ${boundary} + ${count} microtasks: ${violation}`)
    }
  }
  console.log(`${name}: ${violations.length} violations in ${histories} histories`)
  expect(violations.slice(0, 5)).toEqual([])
  expect(histories).toBeGreaterThan(30)
})
