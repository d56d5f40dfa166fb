import { AcquireTimeoutError, type AllLease, type Lease, LeaseLostError } from 'holdfast'
import { webLocks } from 'holdfast/web-locks'
import { sleep } from '../../../src/core/contract/clock.ts'
import { type BusyProcess, BusyWorld } from './busy-world.ts'

/** What a user may expect of a busy process whose servers are healthy. */
type BusyCheck =
  | 'work starts under a valid lease'
  | 'a captured signal is current'
  | 'mutual exclusion'
  | 'calls settle after few commands'
  | 'the outcome is true'
  | 'a scheduled job runs once'

export interface BusyScenario {
  readonly title: string
  /** How long a callback blocks. */
  readonly workMs: readonly [number, number]
  /** Blocks by unrelated code in each process, at random await points. */
  readonly stalls: number
  /** Whether the blocks are short enough for every lease to be kept. */
  readonly keepsLeases?: boolean
}

const TTL_MS = 2000
const PROCESSES = 2
const CALLS = 30
const DAY_MS = 86_400_000

/** Every block longer than the TTL may cost a call one more claim. */
const MAX_CLAIMS = 2 * CALLS

export const BUSY_SCENARIOS: readonly BusyScenario[] = [
  { title: 'many short callbacks', workMs: [100, 200], stalls: 0, keepsLeases: true },
  { title: 'callbacks that outlast their lease', workMs: [0, 2300], stalls: 0 },
  { title: 'stalls at any await point', workMs: [0, 5], stalls: 4 },
  { title: 'stalls and blocking callbacks', workMs: [0, 600], stalls: 3 },
]

export interface BusyHistory {
  /** The first violation of each check. */
  readonly violations: Partial<Record<BusyCheck, string>>
  readonly started: number
}

/** Starts a batch of calls of every kind in each process. The seed decides everything. */
export async function playBusy(
  scenario: BusyScenario,
  seed: number,
  nodes: number,
): Promise<BusyHistory> {
  const world = new BusyWorld({ seed, nodes })
  if (seed % 2 === 0) world.network.conditions = { delayMs: [0.2, 4] }
  const checker = new Checker()
  const programs = Array.from(
    { length: PROCESSES },
    (_, id) => new Program(world, scenario, checker, id),
  )
  await world
    .finish(Promise.all(programs.map((program) => program.run())), 200_000)
    .catch((error: unknown) => {
      checker.check(false, 'calls settle after few commands', String(error))
    })
  for (const [name, runs] of checker.jobs) {
    checker.check(runs === 1, 'a scheduled job runs once', `${name} ran ${runs} times`)
  }
  return checker
}

class Checker implements BusyHistory {
  readonly violations: Partial<Record<BusyCheck, string>> = {}
  readonly jobs = new Map<string, number>()
  started = 0
  readonly #sections: { name: string; from: number; to: number }[] = []

  check(isTrue: boolean, check: BusyCheck, detail: string): void {
    if (!isTrue) this.violations[check] ??= detail
  }

  /** Records a period in which a callback had reason to believe that it held the lock. */
  section(name: string, from: number, to: number): void {
    const overlaps = this.#sections.some(
      (other) => other.name === name && other.from < to && from < other.to,
    )
    this.check(!overlaps, 'mutual exclusion', name)
    this.#sections.push({ name, from, to })
  }
}

type Work = (lease: Pick<Lease | AllLease, 'held' | 'signal'>) => string | Promise<string>

/** A quorum supports all but the last two. */
const KINDS = [
  'run',
  'timeout',
  'try',
  'once',
  'all',
  'reentrant',
  'handover',
  'acquire',
  'election',
  'semaphore',
  'web',
] as const

type CallKind = (typeof KINDS)[number]

class Program {
  readonly #world: BusyWorld
  readonly #scenario: BusyScenario
  readonly #checker: Checker
  readonly #id: number
  readonly #process: BusyProcess
  readonly #stalls: { from: number; to: number }[] = []
  readonly #claimsLeft = new Map<string, number>()

  constructor(world: BusyWorld, scenario: BusyScenario, checker: Checker, id: number) {
    this.#world = world
    this.#scenario = scenario
    this.#checker = checker
    this.#id = id
    this.#process = world.process({ ttlMs: TTL_MS })
  }

  async run(): Promise<void> {
    const { rng, servers } = this.#world
    this.#limitClaims()
    let stalls = this.#scenario.stalls
    this.#process.loop.onTask = () => {
      if (rng.chance(0.15) && stalls-- > 0) void this.#stall()
    }
    const kinds = servers.length === 1 ? KINDS : KINDS.slice(0, -2)
    await Promise.all(Array.from({ length: CALLS }, (_, at) => this.#observe(rng.pick(kinds), at)))
  }

  /** A call that spins is reported, and stopped so that the history ends. */
  #limitClaims(): void {
    const { engine } = this.#process.holdfast
    const acquire = engine.acquire.bind(engine)
    engine.acquire = (claim) => {
      const left = (this.#claimsLeft.get(claim.name) ?? Number.POSITIVE_INFINITY) - 1
      this.#claimsLeft.set(claim.name, left)
      this.#checker.check(left >= 0, 'calls settle after few commands', `${claim.name} spins`)
      return left >= 0 ? acquire(claim) : Promise.reject(new Error('too many claims'))
    }
  }

  async #stall(): Promise<void> {
    const { rng } = this.#world
    const { loop } = this.#process
    for (let ticks = Math.floor(rng.between(0, 25)); ticks > 0; ticks--) await Promise.resolve()
    const from = loop.now()
    loop.block(rng.between(TTL_MS / 4, 4 * TTL_MS))
    this.#stalls.push({ from, to: loop.now() })
  }

  /** Makes one call, and compares what it reports with what its callback saw. */
  async #observe(kind: CallKind, at: number): Promise<void> {
    const { rng } = this.#world
    const { loop } = this.#process
    const checker = this.#checker
    const isPrivate = kind === 'try' || kind === 'timeout' || rng.chance(0.6)
    const name = isPrivate ? `${kind} ${this.#id}.${at}` : `${kind} shared`
    this.#claimsLeft.set(name, (this.#claimsLeft.get(name) ?? 0) + MAX_CLAIMS)
    if (kind === 'once') checker.jobs.set(name, 0)
    const isManual = kind === 'acquire' || kind === 'election'
    const isAsync = rng.chance(0.3)
    let ended: { at: number; held: boolean } | undefined
    const work: Work = (lease) => {
      const { signal } = lease
      const from = loop.now()
      // No library can keep other code from running between a promise and the code that awaits it.
      if (isManual && this.#stalls.some(({ to }) => to === from)) return name
      checker.started += 1
      checker.check(lease.held, 'work starts under a valid lease', name)
      if (kind === 'once') checker.jobs.set(name, (checker.jobs.get(name) ?? 0) + 1)
      const compute = () => {
        loop.block(rng.between(...this.#scenario.workMs))
        const { aborted } = signal
        ended = { at: loop.now(), held: lease.held }
        checker.check(aborted !== ended.held, 'a captured signal is current', name)
        checker.section(name, from, aborted ? from : ended.at)
        return name
      }
      return isAsync ? sleep(loop, rng.between(1, 300)).then(compute) : compute()
    }
    try {
      await this.#call(kind, name, work)
      const isTrue = isManual || (ended?.held ?? kind === 'once')
      checker.check(isTrue, 'the outcome is true', `${name} resolved without a valid lease`)
    } catch (error) {
      const loss = kind === 'web' ? (error as Error).cause : error
      let isTrue =
        kind === 'timeout' && error instanceof AcquireTimeoutError && !ended && error.blockedMs > 0
      if (loss instanceof LeaseLostError && this.#scenario.keepsLeases !== true) {
        const isWrapped = kind === 'reentrant' || kind === 'web'
        // The same holds between the end of an async callback and the code that awaits it.
        const isHidden =
          (isAsync || isWrapped) && this.#stalls.some(({ from }) => from === ended?.at)
        const isReported = isWrapped || (loss.completed && loss.result === name)
        isTrue = (ended?.held !== true || isHidden) && isReported && loss.blockedMs > 0
      }
      checker.check(
        isTrue,
        'the outcome is true',
        `${name}, ${JSON.stringify(ended)}: ${String(error)}`,
      )
    }
  }

  async #call(kind: CallKind, name: string, work: Work): Promise<unknown> {
    const { holdfast } = this.#process
    const mutex = holdfast.mutex(name, { handover: kind === 'handover' })
    switch (kind) {
      case 'timeout':
        return await mutex.run(work, { timeoutMs: TTL_MS })
      case 'try':
        return await mutex.run(work, {
          timeoutMs: 0,
          lockDelayMs: this.#world.rng.pick([0, DAY_MS]),
        })
      case 'once':
        return await mutex.tryRun(work, { minHoldMs: DAY_MS / 2 })
      case 'all':
        return await holdfast.all([mutex, holdfast.mutex(`${name} too`)]).run(work)
      case 'reentrant':
        return await mutex.run(() => mutex.run(work, { reentrant: true }))
      case 'semaphore':
        return await holdfast.semaphore(name, { capacity: 3 }).run(work, { permits: 2 })
      case 'web':
        return await webLocks(holdfast).request(name, (lock) =>
          work({
            signal: lock!.signal,
            get held() {
              return !lock!.signal.aborted
            },
          }),
        )
      case 'acquire':
      case 'election': {
        const lease = await (kind === 'acquire'
          ? mutex.acquire()
          : holdfast.election(name).campaign())
        await work(lease)
        return await lease.release()
      }
      case 'run':
      case 'handover':
        return await mutex.run(work)
    }
  }
}
