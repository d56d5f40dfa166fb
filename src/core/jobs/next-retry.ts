/** What a report says about the order of retries and ticks. The browser bundles this file. */
import { isExtra } from './history.ts'

/** What a `JobReport` and the web UI's `Job` have in common. */
interface Pending<Retry> {
  readonly nextTick: number | null
  readonly pendingRetries: readonly Retry[]
  readonly runs: readonly { readonly tick: number; readonly manual?: boolean | undefined }[]
}

/** Whether the next tick waits for this retry. */
export function holdsTicks({ runs }: Pending<unknown>, retry: { readonly tick: number }): boolean {
  const run = runs.find(({ tick }) => tick === retry.tick)
  return run === undefined || !isExtra(run)
}

/** The retry that starts next, unless a tick goes before it. */
export function nextRetry<Retry extends { readonly tick: number; readonly dueAt: number }>(
  job: Pending<Retry>,
): Retry | undefined {
  const { nextTick, pendingRetries } = job
  const [first] = pendingRetries
  if (first === undefined || nextTick === null || first.dueAt < nextTick) return first
  return pendingRetries.some((retry) => holdsTicks(job, retry)) ? first : undefined
}
