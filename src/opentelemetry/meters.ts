import type { Counter, Histogram, Meter, UpDownCounter } from '@opentelemetry/api'

/** In seconds, from an uncontended lock on a nearby server to a long queue. */
const WAIT_BUCKETS = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300,
]

/** In seconds, from a quick write to a job that takes hours. */
const HOLD_BUCKETS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 900, 3600, 14_400]

/** In seconds, from a fast round trip to a timeout. */
const RENEW_BUCKETS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5]

/** In seconds, from the end of a server-wide pause to the pause of a long lease. */
const RECOVERY_BUCKETS = [1, 2.5, 5, 10, 30, 60, 300, 900, 3600, 14_400]

export class Meters {
  readonly wait: Histogram
  readonly hold: Histogram
  readonly renew: Histogram
  readonly recovery: Histogram
  readonly waiters: UpDownCounter
  readonly leases: UpDownCounter
  readonly losses: Counter
  readonly renewals: Counter
  readonly jobRuns: Counter
  readonly jobSkips: Counter
  readonly deadlocks: Counter

  constructor(meter: Meter) {
    this.wait = meter.createHistogram('holdfast.wait.duration', {
      description: 'Time from requesting a lock until the call settles.',
      unit: 's',
      advice: { explicitBucketBoundaries: WAIT_BUCKETS },
    })
    this.hold = meter.createHistogram('holdfast.hold.duration', {
      description: 'Time from the grant of a lease to its end.',
      unit: 's',
      advice: { explicitBucketBoundaries: HOLD_BUCKETS },
    })
    this.renew = meter.createHistogram('holdfast.renew.duration', {
      description: 'Round-trip time of a renewal batch.',
      unit: 's',
      advice: { explicitBucketBoundaries: RENEW_BUCKETS },
    })
    this.recovery = meter.createHistogram('holdfast.recovery.remaining', {
      description: 'Time left in a recovery pause when it first delays or refuses a call.',
      unit: 's',
      advice: { explicitBucketBoundaries: RECOVERY_BUCKETS },
    })
    this.waiters = meter.createUpDownCounter('holdfast.waiter.count', {
      description: 'Calls in this process that are waiting for a lock.',
      unit: '{waiter}',
    })
    this.leases = meter.createUpDownCounter('holdfast.lease.count', {
      description: 'Leases that this process holds now.',
      unit: '{lease}',
    })
    this.losses = meter.createCounter('holdfast.lease.losses', {
      description: 'Leases that were lost before they were released.',
      unit: '{loss}',
    })
    this.renewals = meter.createCounter('holdfast.lease.renewals', {
      description: 'Lease renewals, by outcome.',
      unit: '{renewal}',
    })
    this.jobRuns = meter.createCounter('holdfast.job.runs', {
      description: 'Runs of scheduled jobs, by outcome.',
      unit: '{run}',
    })
    this.jobSkips = meter.createCounter('holdfast.job.skips', {
      description: 'Ranges of ticks that scheduled jobs skipped, by reason.',
      unit: '{skip}',
    })
    this.deadlocks = meter.createCounter('holdfast.deadlock.detections', {
      description: 'Deadlocks that this process found itself in and warned about.',
      unit: '{deadlock}',
    })
    // Otherwise a rate query would miss the first one.
    this.deadlocks.add(0)
  }
}
