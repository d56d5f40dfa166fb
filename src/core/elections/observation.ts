import { sleep } from '../contract/clock.ts'
import { isPermanent } from '../contract/failures.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { onAbort, untilAborted } from '../util/abort.ts'
import { FailureSeries } from '../warnings/failure-series.ts'
import type { Leader } from './election.ts'
import { reportElectionFailure } from './errors.ts'

interface Observation {
  readonly name: string
  readonly poll: () => Promise<{ readonly leader: Leader | null; readonly remainingMs: number }>
  readonly intervalMs: number
  readonly signal: AbortSignal | undefined
}

/** Keeps a leader with a short TTL from causing a busy polling loop. */
const MIN_POLL_MS = 20

/** Local events that suggest a change of leader and trigger a poll. */
const CHANGE_EVENTS = ['granted', 'released', 'lost'] as const

/** Wraps the generator so that `return` interrupts a pending `next` instead of waiting for it. */
export function observe(
  runtime: Runtime,
  observation: Observation,
): AsyncIterableIterator<Leader | null> {
  const { brake, closed } = runtime
  // A synchronous error cannot be delayed, so a caller that keeps retrying gets it from `next`.
  const refusesInNext = closed && brake.isLooping
  if (closed) void brake.onRefusal(false)
  if (!refusesInNext) runtime.assertOpen(observation.name)
  const end = new AbortController()
  const leaders = pollLeaders(runtime, observation, end)
  return {
    next: () =>
      brake.apply(
        () => {
          if (refusesInNext) runtime.assertOpen(observation.name)
          return leaders.next()
        },
        ({ done }) => done === true,
      ),
    return: () => {
      end.abort()
      return leaders.return(undefined)
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}

async function* pollLeaders(
  runtime: Runtime,
  { name, poll, intervalMs, signal }: Observation,
  end: AbortController,
): AsyncGenerator<Leader | null, undefined, undefined> {
  const { clock, events } = runtime
  let pollAt = clock.now()
  let wake = new AbortController()
  const pollNow = () => {
    pollAt = clock.now()
    wake.abort()
  }
  const stop = () => end.abort()
  const subscriptions = [signal, runtime.closing].flatMap((source) =>
    source ? [onAbort(source, stop)] : [],
  )
  subscriptions.push(onAbort(end.signal, pollNow))
  for (const event of CHANGE_EVENTS) {
    subscriptions.push(
      events.on(event, ({ lease }) => (lease.name === name ? pollNow() : undefined)),
    )
  }
  if (signal?.aborted || runtime.closed) stop()
  let last: Leader | null | undefined
  let series: FailureSeries | undefined
  try {
    while (!end.signal.aborted) {
      wake = new AbortController()
      const delayMs = pollAt - clock.now()
      // An observer alone does not keep the process alive.
      if (delayMs > 0) await sleep(clock, delayMs, wake.signal, false).catch(() => undefined)
      if (end.signal.aborted) return undefined
      const startedAt = clock.now()
      pollAt = startedAt + intervalMs
      try {
        const result = await untilAborted(end.signal, poll())
        if (result === undefined) return undefined
        const { leader, remainingMs } = result
        series = undefined
        pollAt = Math.min(pollAt, clock.now() + Math.max(MIN_POLL_MS, remainingMs + 1))
        if (last !== undefined && leader?.identity === last?.identity) continue
        last = leader
        yield leader
      } catch (error) {
        // Ignore a failure that races with the end of the iteration.
        if (end.signal.aborted) return undefined
        if (isPermanent(error)) throw error
        if (series === undefined) {
          series = new FailureSeries(runtime, 'Observing', startedAt)
          reportElectionFailure(runtime, 'observe', name, error, series)
        }
        series.add(name, error)
      }
    }
    return undefined
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe()
  }
}
