import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import type { Holdfast } from 'holdfast'
import { until } from '../../support/until.ts'
import { topologies, workloads } from './catalog.ts'
import { drawPlan, type Selection } from './draw.ts'
import { Fleet, type Libraries } from './fleet.ts'
import {
  type History,
  type Measurement,
  type Note,
  now,
  type Operation,
  type Recovery,
  readLogs,
  type Span,
  watchStalls,
} from './history.ts'
import { Nemesis } from './nemesis.ts'
import type { Plan } from './plan.ts'
import { isProtectedRedis } from './queries.ts'
import { Random } from './random.ts'
import type { Topology } from './topology.ts'
import { checkHistory, type Verdict } from './verdict.ts'

export interface RunOptions extends Selection {
  readonly topology: string
  readonly seed: number
  readonly libraries: Libraries
  readonly rounds: number
  /** For how long each round starts new faults. */
  readonly roundMs: number
}

export interface Result extends Verdict {
  readonly description: string
  readonly history: History
  readonly durationMs: number
  /** The logs of a run with violations. */
  readonly folder: string
}

/** The time for progress after the last fault, to which the recovery pause is added. */
const PROGRESS_MS = 45_000
const MAX_STALL_MS = 180_000

/** Runs the workloads through rounds of faults, and checks the history. */
export async function run(options: RunOptions): Promise<Result> {
  const startedAt = now()
  const { random, folder, topology } = await start(options)
  let history: History
  try {
    const plan = drawPlan(options, topology, new Random(random.seed()))
    history = await new Run(options, topology, plan, folder, random).perform()
  } finally {
    await topology.stop()
  }
  const verdict = checkHistory(history)
  if (verdict.violations.length === 0) rmSync(folder, { recursive: true, force: true })
  else writeFileSync(`${folder}/history.json`, JSON.stringify(history))
  const { description } = topology
  return { ...verdict, description, history, durationMs: now() - startedAt, folder }
}

/** Describes the server settings that a seed draws. */
export async function settingsOf(options: Pick<RunOptions, 'topology' | 'seed'>): Promise<string> {
  const { folder, topology } = await start(options)
  await topology.stop()
  rmSync(folder, { recursive: true, force: true })
  return topology.description
}

async function start(
  options: Pick<RunOptions, 'topology' | 'seed'>,
): Promise<{ random: Random; folder: string; topology: Topology }> {
  // One seed gives each topology a different run.
  const random = new Random(options.seed + crc32(options.topology))
  const folder = mkdtempSync(`${tmpdir()}/holdfast-chaos-`)
  const topology = await topologies.get(options.topology)!(new Random(random.seed()), folder)
  return { random, folder, topology }
}

class Run {
  readonly #options: RunOptions
  readonly #topology: Topology
  readonly #plan: Plan
  readonly #folder: string
  readonly #epochMs = Date.now() - now()
  readonly #fleet: Fleet
  readonly #nemesis: Nemesis
  readonly #recoveries: Recovery[] = []
  readonly #measurements: History['measurements'][number][] = []
  readonly #instances: Holdfast[] = []

  constructor(options: RunOptions, topology: Topology, plan: Plan, folder: string, random: Random) {
    this.#options = options
    this.#topology = topology
    this.#plan = plan
    this.#folder = folder
    const { libraries } = options
    const epochMs = this.#epochMs
    this.#fleet = new Fleet({ plan, topology, libraries, folder, epochMs }, random.seed())
    const operator = async (): Promise<Holdfast> => await this.#connect(plan.options)
    const context = { ...topology, fleet: this.#fleet, operator }
    this.#nemesis = new Nemesis(plan.faults, context, random.seed())
  }

  async perform(): Promise<History> {
    const stalls: Span[] = []
    const { workers } = this.#fleet
    using _ = watchStalls((stall) => stalls.push(stall))
    const sampler = setInterval(() => void this.#measure(), 4000)
    let residue: string[]
    let logs: ReturnType<typeof readLogs>
    let readBack: Note[]
    try {
      await this.#injectFaults()
      await Promise.all(workers.map(async (each) => each.isRunning && (await each.shutDown())))
      logs = readLogs(
        this.#folder,
        workers.map(({ record }) => record.id),
      )
      readBack = await this.#readBack(logs.operations)
      residue = [...(await this.#leakedLocks()), ...(await this.#topology.residue())]
    } finally {
      clearInterval(sampler)
      await Promise.all(workers.map((worker) => worker.kill()))
      await Promise.all(this.#instances.map((holdfast) => holdfast.close()))
      await Promise.all(workers.flatMap(({ links }) => links.map((link) => link.stop())))
    }
    return {
      ...logs,
      plan: this.#plan,
      epochMs: this.#epochMs,
      processes: workers.map(({ record }) => record),
      notes: [...logs.notes, ...readBack],
      stalls: [...logs.stalls, ...stalls],
      injections: this.#nemesis.injections,
      impacts: this.#nemesis.impacts,
      breaches: this.#nemesis.breaches,
      pauses: this.#nemesis.pauses,
      recoveries: this.#recoveries,
      measurements: this.#measurements,
      residue,
    }
  }

  async #injectFaults(): Promise<void> {
    // A new Redis server is paused, because it looks like one that has lost its data.
    if (isProtectedRedis(this.#plan)) {
      const { afterFailover } = this.#plan.options
      await using operator = await this.#connect(afterFailover ? { afterFailover } : {})
      await operator.endRecovery()
    }
    await this.#fleet.fill()
    await this.#awaitProgress()
    // Faults exempt calls from some checks, and hardly ever pause once they have started.
    await sleep(this.#options.roundMs / 3)
    for (let round = 0; round < this.#options.rounds; round++) {
      if (this.#recoveries.some(({ stuck }) => stuck.length > 0)) return
      const startedAt = now()
      await this.#nemesis.round(this.#options.roundMs)
      await this.#topology.repair()
      this.#nemesis.markRepaired(startedAt)
      await this.#fleet.fill()
      await this.#awaitProgress()
    }
  }

  /** Waits until every workload has made progress in every process, or the time is up. */
  async #awaitProgress(): Promise<void> {
    const from = now()
    const planned = this.#plan.workloads
    const spans = planned.map(({ options }) => Math.min(options.ttlMs, 60_000))
    const limitMs = PROGRESS_MS + (this.#plan.pause ? Math.max(10_000, ...spans) : 0)
    const { running } = this.#fleet
    const findStuck = (): Recovery['stuck'] =>
      planned.flatMap(({ id, options }) => {
        const stuck = running.filter(({ progressAt }) => (progressAt.get(id) ?? 0) < from)
        if (options.isShared && stuck.length < running.length) return []
        return stuck.map(({ record }) => ({ process: record.id, workload: id }))
      })
    // The limit counts only the time for which the machine ran the processes.
    const before = running.map(({ stalledMs }) => stalledMs)
    const lostMs = (): number =>
      Math.max(...running.map(({ stalledMs }, index) => stalledMs - before[index]!))
    const isOver = (): boolean => now() > from + limitMs + Math.min(lostMs(), MAX_STALL_MS)
    while (findStuck().length > 0 && !isOver()) await sleep(100)
    this.#recoveries.push({ from, to: now(), limitMs, stuck: findStuck() })
  }

  async #measure(): Promise<void> {
    // A fault can keep the servers from replying.
    const measurements = await this.#topology.measure().catch((): Measurement[] => [])
    for (const { record, links } of this.#fleet.running) {
      const value = Math.max(0, ...links.map(({ counters }) => counters.open))
      // Two instances, the CLI, and the application's own clients.
      measurements.push({ what: 'connections', value, limit: 30, process: record.id })
    }
    this.#measurements.push(...measurements.map((each) => ({ ...each, at: now() })))
  }

  async #readBack(operations: readonly Operation[]): Promise<Note[]> {
    await using operator = await this.#connect(this.#plan.options)
    const notes: Note[] = []
    for (const { type, id: workload } of this.#plan.workloads) {
      const own = operations.filter((operation) => operation.workload === workload)
      for (const data of (await workloads.get(type)?.readBack?.(operator, own)) ?? []) {
        notes.push({ type: 'read back', at: now(), process: 'operator', workload, data })
      }
    }
    return notes
  }

  /** Locks with a short TTL that are still held or queued for after every process has exited. */
  async #leakedLocks(): Promise<string[]> {
    const short = this.#plan.workloads.filter(({ options }) => options.ttlMs <= 10_000)
    const operator = await this.#connect(this.#plan.options)
    let leaked = ['the locks could not be listed']
    const isClean = async (): Promise<boolean> => {
      const found: string[] = []
      for await (const name of operator.names()) {
        if (!short.some(({ id }) => name.startsWith(id))) continue
        const { holders = [], waiting = 0 } = (await operator.inspect(name)) ?? {}
        // A holder without an identity is a minimum hold.
        if (waiting > 0 || holders.some(({ identity }) => identity)) found.push(`leaked: ${name}`)
      }
      leaked = found
      return found.length === 0
    }
    await until(isClean, { what: 'expiry', timeoutMs: 40_000, everyMs: 500 }).catch(() => {})
    return leaked
  }

  async #connect(options: Plan['options']): Promise<Holdfast> {
    const require = createRequire(`${this.#options.libraries.current}/package.json`)
    const { connect } = require('holdfast') as typeof import('holdfast')
    const holdfast = await connect(this.#topology.url, { ...options, commandTimeoutMs: 10_000 })
    this.#instances.push(holdfast)
    return holdfast
  }
}
