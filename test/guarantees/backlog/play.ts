/** Plays a script in a world, lets the backlog drain, and ends with an edit during downtime. */
import type { History, Loss } from './history.ts'
import { eventsOf } from './queries.ts'
import { DOWNTIME_ROW, type Script, type Step } from './script.ts'
import { dailyAt, FAMILY, type Table } from './table.ts'
import { REPLICAS, type World } from './world.ts'

/** Several times the length of a backlog. */
const TIMEOUT_UNITS = 300

export function play(world: World, script: Script): Promise<History> {
  return new Player(world, script).play()
}

class Player {
  readonly #world: World
  readonly #script: Script
  readonly #tables: History['tables'][number][] = []
  readonly #running = new Set<number>()
  #snapshotAt = 0
  #loss: Loss | undefined

  constructor(world: World, script: Script) {
    this.#world = world
    this.#script = script
  }

  async play(): Promise<History> {
    const world = this.#world
    const { settings, rushAt, jobs, steps } = this.#script
    this.#save({ jobs })
    this.#join(0)
    this.#join(1)
    for (const step of steps) {
      await world.sleep(Math.max(0, step.at - world.now()))
      await this.#take(step)
    }
    // Until a lost record is restored, `jobs()` does not show its work.
    const restoredAt = this.#loss ? this.#loss.to + world.pauseMs + settings.refreshMs + 20_000 : 0
    await world.sleep(Math.max(6 * settings.unitMs, restoredAt - world.now()))
    await this.#drain()
    // With free slots, one row now runs past its next tick.
    await world.sleep(10 * settings.unitMs)
    await this.#stopAll()

    this.#edit(DOWNTIME_ROW, 100)
    await world.sleep(2 * settings.unitMs)
    this.#join(REPLICAS - 1)
    await this.#until('the edit to be stored', async () => {
      const report = (await world.jobs()).find(({ name }) => name === `${FAMILY}:${DOWNTIME_ROW}`)
      return Boolean(report?.skipped.length || report?.runs.length)
    })
    const dueBy = await this.#drain()
    await this.#stopAll()
    const events = world.events.toSorted((a, b) => a.at - b.at)
    const seen = { events, tables: this.#tables, loss: this.#loss, reports: await world.jobs() }
    return { settings, slackMs: world.slackMs, rushAt, dueBy, ...seen }
  }

  async #take(step: Step): Promise<void> {
    const world = this.#world
    const from = world.now()
    switch (step.type) {
      case 'join':
        return this.#join(step.replica)
      case 'kill':
        this.#running.delete(step.replica)
        return world.kill(step.replica)
      case 'edit':
        return this.#edit(step.id, step.to)
      case 'list down':
        return this.#save({ isDown: true })
      case 'list up': {
        // A slow failover can have delayed the start of the outage.
        const { at } = this.#tables.find(({ isDown }) => isDown)!
        await world.sleep(Math.max(0, at + step.downMs - from))
        return this.#save({ isDown: false })
      }
      case 'await list':
        await this.#until('a list', () =>
          eventsOf(world, 'listed').some(({ list }) => list.from > from),
        )
        return await world.sleep(2 * world.slackMs)
      case 'snapshot':
        this.#snapshotAt = from
        return await world.snapshot()
      case 'lose data':
        await world.loseData()
        this.#loss = { since: this.#snapshotAt, from, to: world.now(), pauseMs: world.pauseMs }
    }
  }

  #join(replica: number): void {
    this.#running.add(replica)
    this.#world.start(replica, this.#script.settings)
  }

  #edit(id: string, to: number | 'off' | 'deleted'): void {
    const timing = typeof to === 'number' ? dailyAt(this.#world.now() + to) : to
    const { jobs } = this.#tables.at(-1)!
    this.#save({ jobs: jobs.map((job) => (job.id === id ? { ...job, timing } : job)) })
  }

  #save(change: Partial<Table>): void {
    const version = this.#tables.length
    const table = { jobs: [], isDown: false, ...this.#tables.at(-1), ...change, version }
    this.#world.save(table)
    this.#tables.push({ ...table, at: this.#world.now() })
  }

  /** Waits until `jobs()` shows no work from before the call, and resolves to the call's time. */
  async #drain(): Promise<number> {
    const time = this.#world.now()
    await this.#until('the backlog to drain', async () =>
      (await this.#world.jobs()).every(
        ({ nextTick, pendingRetries, runs, offSince }) =>
          offSince !== undefined ||
          (Number(nextTick) > time &&
            pendingRetries.length === 0 &&
            !runs.some(({ tick, outcome }) => outcome === 'running' && tick <= time)),
      ),
    )
    return time
  }

  async #stopAll(): Promise<void> {
    const replicas = [...this.#running]
    this.#running.clear()
    for (const replica of replicas) this.#world.stop(replica)
    await this.#until('the replicas to stop', () => {
      const stopped = eventsOf(this.#world, 'stopped').map(({ replica }) => replica)
      return replicas.every((replica) => stopped.includes(replica))
    })
  }

  async #until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
    for (let units = 0; !(await isDone()); units++) {
      if (units === TIMEOUT_UNITS) throw new Error(`Timed out waiting for ${what}.`)
      await this.#world.sleep(this.#script.settings.unitMs)
    }
  }
}
