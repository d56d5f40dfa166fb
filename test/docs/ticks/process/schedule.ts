/** What a recipe gets as `holdfast/schedule`: the built functions, with each job watched. */
import * as real from 'holdfast/schedule'
import { LEAD_MS, watch } from './watch.ts'

export { NonRetryableError, nextTicks } from 'holdfast/schedule'

function watched(start: (...args: never[]) => unknown, leadMs: number) {
  return (...[holdfast, name, options, job]: Parameters<typeof real.schedule>) =>
    Reflect.apply(start, undefined, [holdfast, name, options, watch(name, options, job, leadMs)])
}

export const schedule = watched(real.schedule, LEAD_MS)
export const scheduleEach = watched(real.scheduleEach, LEAD_MS)
/** Its trigger calls it a second after the tick. */
export const runTick = watched(real.runTick, -1000)
