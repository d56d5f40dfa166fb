/** One night of the README's service. Its servers and replicas inherit this process's clock. */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast, JobReport, JobRun } from 'holdfast'
import { until } from '../../../support/until.ts'
import { Ledger, type Line, linesOf, now } from './ledger.ts'
import { Replicas } from './replicas.ts'
import { type Fault, type Site, type SiteName, sites } from './sites.ts'

export interface Night {
  readonly site: SiteName
  readonly fault: Fault
  /** The folder of a built package. */
  readonly library: string
  /** Has one outage. A requested run competes with the job, and the clock skips the retry's delay. */
  readonly isShort?: boolean
}

export interface History {
  readonly tick: number
  readonly lines: readonly Line[]
  /** The stored runs, oldest first: just before the job was allowed to return, and at the end. */
  readonly runsDuring: readonly JobRun[]
  readonly runs: readonly JobRun[]
  /** What the night waited for in vain. */
  readonly missing: readonly string[]
  readonly losesResults: boolean
  readonly output: readonly string[]
}

const REPLICAS = 3
const DEFAULT_TTL_MS = 10_000
const QUICK_CRASH_MS = 2000
/** Longer than the README's retry delay, or than a standby waits before it serves a request. */
const OUTLIVES_MS = { long: 75_000, short: 8000 }
const WAIT = { timeoutMs: 120_000, everyMs: 250 }

/** Sets the wall clock forward. */
async function skipTo(timeMs: number): Promise<void> {
  process.send!({ stepMs: Math.max(0, timeMs - Date.now()) })
  await once(process, 'message')
}

class Player {
  readonly #night: Night
  readonly #site: Site
  readonly #ledger: Ledger
  readonly #replicas: Replicas
  readonly #operator: Holdfast
  readonly #ttlMs: number
  readonly #missing: string[] = []

  constructor(night: Night, site: Site, ledger: Ledger, replicas: Replicas, operator: Holdfast) {
    this.#night = night
    this.#site = site
    this.#ledger = ledger
    this.#replicas = replicas
    this.#operator = operator
    this.#ttlMs = site.ttlMs ?? DEFAULT_TTL_MS
  }

  async play(): Promise<History> {
    const { fault, isShort } = this.#night
    const { name, tick } = await this.#deploy()
    const longMs = this.#ttlMs + 2000
    if (!isShort) await this.#survive(fault === 'crash' ? QUICK_CRASH_MS : longMs)
    await this.#survive(longMs)

    // A request starts as soon as the job's mutex is free, as a retry that is due does.
    if (isShort) await this.#operator.runJob(name)
    await sleep(OUTLIVES_MS[isShort ? 'short' : 'long'])
    const runsDuring = await this.#runs()
    this.#ledger.set('finish')
    this.#ledger.set('audit')

    await this.#expect('a receipt for every order', () => {
      const gone = this.#lines('killed', 'exited').map(({ replica }) => replica)
      const count = (type: 'ordered' | 'audited'): number =>
        this.#lines(type).filter(({ pid }) => !gone.includes(pid)).length
      return count('audited') === count('ordered')
    })
    if (isShort) await this.#skipRetryDelay()
    await this.#expect('a success of the tick', async () =>
      (await this.#runs()).some((run) => run.tick === tick && run.outcome === 'succeeded'),
    )
    return {
      tick,
      runsDuring,
      runs: await this.#runs(),
      lines: this.#ledger.read(),
      missing: this.#missing,
      losesResults: fault === 'crash' && this.#site.isVolatile === true,
      output: this.#replicas.output,
    }
  }

  /** An earlier deployment stores the job, so that replicas which start late still owe its tick. */
  async #deploy(): Promise<{ name: string; tick: number }> {
    const earlier = this.#replicas.start()
    const { name, nextTick } = await until(() => this.#job(), { what: 'the job', ...WAIT })
    await this.#replicas.kill(earlier)
    const tick = nextTick!
    await skipTo(tick - 2000)

    const since = now()
    const pids = Array.from({ length: REPLICAS }, () => this.#replicas.start())
    const isUp = (): boolean =>
      pids.every((pid) => this.#lines('ready').some((line) => line.pid === pid)) &&
      this.#lines('job started').length > 0 &&
      this.#lines('led').some(({ at }) => at > since)
    await until(isUp, { what: 'the replicas, the job and a leader', ...WAIT })
    return { name, tick }
  }

  /** An outage, during which the job, the leader and a charge are all at work. */
  async #survive(outageMs: number): Promise<void> {
    const { fault } = this.#night
    const heldAt = now()
    this.#ledger.set('hold')
    await this.#expect('a charge', () => this.#lines('held').some(({ at }) => at > heldAt))
    this.#ledger.write({ type: 'outage' })
    if (fault === 'crash' && this.#site.isEmbedded) {
      const workers = (['job started', 'led', 'held'] as const).map(
        (type) => this.#lines(type).at(-1)!.pid,
      )
      const gone = new Set(this.#lines('killed').map(({ replica }) => replica))
      const pids = [...new Set(workers).difference(gone)]
      await Promise.all(pids.map((pid) => this.#replicas.kill(pid)))
      await sleep(outageMs)
      for (const _ of pids) this.#replicas.start()
    } else {
      await this.#site.stop(fault)
      await sleep(outageMs)
      await this.#site.start()
    }
    this.#ledger.write({ type: 'repaired' })
    this.#ledger.clear('hold')
    // A leader whose lease the outage has ended may not know that yet.
    const since = now() + Math.max(0, this.#ttlMs - outageMs)
    await this.#expect('a leader after the outage', () =>
      this.#lines('led').some(({ at }) => at > since),
    )
  }

  /** A step of the clock ends leases, so it waits for the requested run. */
  async #skipRetryDelay(): Promise<void> {
    await this.#expect('the requested run', async () =>
      (await this.#runs()).some(({ manual, outcome }) => manual && outcome === 'succeeded'),
    )
    const retry = (await this.#job())?.pendingRetries[0]
    if (retry) await skipTo(retry.dueAt)
  }

  /** Notes a condition that does not come true, so that the other checks still get a history. */
  async #expect(what: string, condition: () => boolean | Promise<boolean>): Promise<boolean> {
    let isMet = false
    const isOver = async (): Promise<boolean> => {
      isMet = await condition()
      return isMet || this.#lines('exited').length >= REPLICAS
    }
    await until(isOver, { what, ...WAIT }).catch(() => {})
    if (!isMet) this.#missing.push(what)
    return isMet
  }

  #lines<T extends Line['type']>(...types: T[]): (Line & { type: T })[] {
    return linesOf(this.#ledger.read(), ...types)
  }

  async #job(): Promise<JobReport | undefined> {
    return (await this.#operator.jobs())[0]
  }

  #runs(): Promise<JobRun[]> {
    const read = async (): Promise<JobRun[]> => (await this.#job())?.runs.toReversed() ?? []
    return until(read, { what: 'the history', ...WAIT })
  }
}

async function play(night: Night, folder: string): Promise<History> {
  const require = createRequire(`${night.library}/package.json`)
  const { connect } = require('holdfast') as typeof import('holdfast')
  const ledger = new Ledger(folder)
  await using site: Site = await sites[night.site](folder)
  await using operator = await connect(site.url)
  // A new Redis on another machine starts with a recovery pause.
  if (await operator.recovery()) await operator.endRecovery()
  await using replicas = new Replicas(folder, night.library, site, ledger)
  try {
    return await new Player(night, site, ledger, replicas, operator).play()
  } catch (error) {
    console.error(replicas.output.join('\n'))
    throw error
  }
}

if (import.meta.main) {
  const [night, folder] = process.argv.slice(2) as [string, string]
  // A listener keeps this process alive, and ends it with its parent.
  process.on('disconnect', () => process.exit())
  process.send!({ history: await play(JSON.parse(night) as Night, folder) }, () => process.exit())
}
