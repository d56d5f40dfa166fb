/** Simulates runtimes whose time zone data differs. A file that uses it needs the tag `mocks`. */
import type { Holdfast } from 'holdfast'
import { vi } from 'vitest'
import type { FaultPlan } from '../../../src/testing/faulty-engine.ts'
import { warningsOf } from './jobs.ts'
import { MINUTE, type Tenants } from './tenants.ts'

/** The name is real, but each runtime below gives it a fixed offset. */
export const ZONE = 'Asia/Almaty'

const ZONE_MODULE = '../../../src/schedule/timing/zone.ts'

export type ZonedRuntime = typeof import('holdfast/schedule') & {
  /** Starts a process, whose warnings go to those of the cluster. */
  machine(cluster: Tenants, plan?: FaultPlan): Holdfast
}

/** Loads a copy of Holdfast in which the ticks of `ZONE` come `minutes` before those of UTC. */
export async function runtimeAheadBy(minutes: number): Promise<ZonedRuntime> {
  vi.resetModules()
  vi.doMock(ZONE_MODULE, async (original) => {
    const { Zone } = await original<typeof import('../../../src/schedule/timing/zone.ts')>()
    const offsetMs = minutes * MINUTE
    const fixed = { at: Number.POSITIVE_INFINITY, beforeMs: offsetMs, afterMs: offsetMs }
    class FixedZone extends Zone {
      constructor(name: string) {
        super(name)
        if (name === ZONE) this.transitionNear = () => fixed
      }
    }
    return { Zone: FixedZone }
  })
  const { createHoldfast } = await import('holdfast')
  const scheduler = await import('holdfast/schedule')
  vi.doUnmock(ZONE_MODULE)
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
