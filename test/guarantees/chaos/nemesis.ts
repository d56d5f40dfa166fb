import { setTimeout as sleep } from 'node:timers/promises'
import { faults } from './catalog.ts'
import { cardsOf } from './draw.ts'
import type { Fault, FaultContext } from './fault.ts'
import { type Breach, EVERY_CALL, type Impact, type Injection, now, type Reach } from './history.ts'
import { Random } from './random.ts'
import type { Topology } from './topology.ts'

/** Enough for a rollback in which every process hangs at shutdown. */
const FAULT_LIMIT_MS = 330_000
/** Clients reconnect within this time after a fault has ended. */
const AFTERMATH_MS = 6000
/** After a silent fault, and on a topology that `reconnectsSlowly`. */
const SLOW_AFTERMATH_MS = 15_000
const NO_TARGET = 'Every process is busy with another fault.'

/** Draws faults independently of each other, and injects several at a time. */
export class Nemesis {
  readonly injections: Injection[] = []
  readonly impacts: Impact[] = []
  readonly breaches: Breach[] = []
  readonly pauses: number[] = []
  readonly #names: readonly string[]
  /** The faults that have not occurred yet, with the attempts that they have left. */
  readonly #unused: Map<string, number>
  readonly #context: Topology & Pick<FaultContext, 'fleet' | 'operator'>
  readonly #random: Random
  readonly #active = new Set<Fault>()
  /** Faults are dealt from a shuffled deck, so that none is left out for long. */
  #deck: string[] = []

  constructor(
    names: readonly string[],
    context: Topology & Pick<FaultContext, 'fleet' | 'operator'>,
    seed: number,
  ) {
    this.#names = names
    this.#unused = new Map(names.map((name) => [name, 5]))
    this.#context = context
    this.#random = new Random(seed)
  }

  /**
   * Starts faults, two or three at a time, for `ms` and until each has occurred in this run.
   * Resolves when all have ended.
   */
  async round(ms: number): Promise<void> {
    const endsAt = now() + ms
    const lane = async (): Promise<void> => {
      while (now() < endsAt || this.#unused.size > 0) {
        const name = this.#deal(now() < endsAt ? this.#names : [...this.#unused.keys()])
        if (name !== undefined) await this.#inject(name)
        await sleep(this.#random.between(50, 1500))
      }
    }
    await Promise.all(Array.from({ length: this.#random.integer(2, 3) }, lane))
  }

  /** A server fault that could not be completed may have lasted until this repair. */
  markRepaired(since: number): void {
    for (const [index, injection] of this.injections.entries()) {
      const { error, isServerEvent, from } = injection
      if (error === undefined || !isServerEvent || from < since) continue
      this.injections[index] = { ...injection, isRoutine: false, to: now() }
      this.impacts.push({ from, to: now() + SLOW_AFTERMATH_MS })
    }
  }

  #deal(names: readonly string[]): string | undefined {
    const used = [...this.#active].flatMap(({ uses = [] }) => uses)
    const isFree = (name: string): boolean =>
      names.includes(name) && !faults.get(name)?.uses?.some((resource) => used.includes(resource))
    if (!this.#deck.some(isFree)) {
      const missing = names.filter((name) => !this.#deck.includes(name))
      this.#deck.push(...this.#random.shuffle(cardsOf(missing)))
    }
    const index = this.#deck.findIndex(isFree)
    return index < 0 ? undefined : this.#deck.splice(index, 1)[0]
  }

  async #inject(name: string): Promise<void> {
    const fault = faults.get(name)!
    // A copy, because a fault without resources can overlap with itself.
    const active = { ...fault }
    this.#active.add(active)
    const attemptsLeft = (this.#unused.get(name) ?? 0) - 1
    this.#unused.delete(name)
    const random = new Random(this.#random.seed())
    const from = now()
    const breaches: Omit<Breach, 'to'>[] = []
    const details: { process?: string; error?: string } = {}
    const { isRoutine = false, isSilent, uses = [], restMs = 0 } = fault
    const isServerEvent = uses.includes('server')
    const isSlow = isSilent || this.#context.reconnectsSlowly
    let impact: { from: number; reaches?: readonly Reach[] } = { from }
    const affects = (reaches: readonly Reach[]): void => {
      const span = { from: impact.from, to: now() + (isSlow ? SLOW_AFTERMATH_MS : AFTERMATH_MS) }
      if (!isRoutine)
        this.impacts.push(...(impact.reaches ?? []).map((each) => ({ ...each, ...span })))
      impact = { from: now(), reaches }
    }
    const helpers: Omit<FaultContext, 'fleet' | 'operator'> = {
      random,
      wait: (minMs, maxMs) => sleep(random.between(minMs, maxMs)),
      target: (accepts = () => true) => {
        const { running } = this.#context.fleet
        const candidates = running.filter((each) => !each.isBusy && accepts(each))
        if (candidates.length === 0) throw new Error(NO_TARGET)
        const worker = random.pick(candidates)
        details.process = worker.record.id
        affects([{ process: worker.record.id }])
        return worker
      },
      affects,
      expectPause: () => void this.pauses.push(now()),
      breaks(assumptions, lock) {
        for (const assumption of assumptions) {
          breaches.push({ assumption, from: now(), ...(lock !== undefined && { lock }) })
        }
      },
    }
    const injected = fault.inject({ ...this.#context, ...helpers }).catch((error: unknown) => {
      details.error = String(error)
    })
    const overdue = sleep(FAULT_LIMIT_MS, 'overdue', { ref: false })
    if ((await Promise.race([injected, overdue])) === 'overdue') {
      throw new Error(`The fault ${name} did not end within ${FAULT_LIMIT_MS} ms.`)
    }
    const to = now()
    this.breaches.push(...breaches.map((breach) => ({ ...breach, to })))
    if (details.error !== undefined && attemptsLeft > 0) this.#unused.set(name, attemptsLeft)
    if (!details.error?.includes(NO_TARGET)) {
      impact.reaches ??= [EVERY_CALL]
      affects([])
      this.injections.push({ fault: name, isRoutine, isServerEvent, from, to, ...details })
      await sleep(random.between(0, restMs))
    }
    this.#active.delete(active)
  }
}
