/** Simulates runtimes whose time zone data differs. */
import { cp, mkdtemp, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Holdfast } from 'holdfast'
import type { FaultPlan } from '../../../src/testing/faulty-engine.ts'
import { compiledLibrary } from '../processes/workers.ts'
import { warningsOf } from './jobs.ts'
import { MINUTE, type Tenants } from './tenants.ts'

/** The name is real, but each runtime below gives it a fixed offset. */
export const ZONE = 'Asia/Almaty'

export type ZonedRuntime = typeof import('holdfast/schedule') & {
  /** Starts a process, whose warnings go to those of the cluster. */
  machine(cluster: Tenants, plan?: FaultPlan): Holdfast
}

/**
 * Loads a copy of Holdfast in which every zone's ticks come `minutes` before those of UTC. With a
 * mock, Vitest would load the sources, which simulate a day several times more slowly.
 */
export async function runtimeAheadBy(minutes: number): Promise<ZonedRuntime> {
  const library = await compiledLibrary()
  const copy = await mkdtemp(join(library, 'tmp-'))
  const names = (await readdir(library)).filter((name) => !/^(tmp-|node_modules)/.test(name))
  for (const name of names) await cp(join(library, name), join(copy, name), { recursive: true })
  const { Zone } = await import(join(copy, 'schedule/timing/zone.js'))
  const offsetMs = minutes * MINUTE
  const fixed = { at: Number.POSITIVE_INFINITY, beforeMs: offsetMs, afterMs: offsetMs }
  Zone.prototype.transitionNear = () => fixed
  const { createHoldfast } = await import(join(copy, 'index.js'))
  const scheduler = await import(join(copy, 'schedule/index.js'))
  return {
    ...scheduler,
    machine(cluster, plan = []) {
      const { engine, runtime } = cluster.machine({ plan })
      const options = { engine, clock: cluster.clock, random: runtime.random }
      return warningsOf(createHoldfast(options), cluster.warnings)
    },
  }
}

/** A time of the first day as "09:00", and of a later one as "2 09:00". */
export function formatTick(time: number | Date): string {
  const text = new Date(time).toISOString()
  return `${Number(text.slice(8, 10))} ${text.slice(11, 16)}`.replace(/^1 /, '')
}

/** The reverse of `formatTick`. It also takes seconds. */
export function at(text: string): number {
  const [time, day = '1'] = text.split(' ').reverse()
  return Date.parse(`1970-01-${day.padStart(2, '0')}T${time}Z`)
}
