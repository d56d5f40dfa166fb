import type { Mutex } from '../../core/locks/mutex.ts'
import { anySignal } from '../../core/util/abort.ts'
import { Runner } from '../loop/runner.ts'
import type { JobRunContext, ScheduleSettings } from '../options/options.ts'
import { FixedSource } from './fixed-source.ts'
import { ScheduleReporter } from './schedule-reporter.ts'
import { TimerCadence } from './timer-cadence.ts'

/** Starts this process's part in a `schedule`, and returns the function that stops it. */
export function startSchedule(
  mutex: Mutex,
  settings: ScheduleSettings,
  job: (context: JobRunContext) => unknown,
): () => Promise<void> {
  const { clock, stopping } = mutex.runtime
  const localCalledAt = clock.now()
  const runner = new Runner(mutex, {
    job,
    source: new FixedSource(mutex, settings, {
      state: (nowMs) => ({ scheduledAt: Math.floor(nowMs - (clock.now() - localCalledAt)) }),
    }),
    cadence: new TimerCadence(clock),
    reporter: new ScheduleReporter(mutex, settings),
  })
  const stopped = new AbortController()
  const [signal, dispose] = anySignal([stopped.signal, stopping])
  runner.start(signal)
  return () => {
    stopped.abort()
    dispose()
    return runner.stop()
  }
}
