import { channel, tracingChannel } from 'node:diagnostics_channel'
import type { Trace } from '../core/contract/trace.ts'
import type { Traces } from '../core/runtime/traces.ts'

const jobs = channel('holdfast:job')

/** Publishes core's traces on `node:diagnostics_channel`. */
export const traces: Traces = {
  acquire: createTrace('holdfast:acquire'),
  hold: createTrace('holdfast:hold'),
  renew: createTrace('holdfast:renew'),
  waiting: createPublisher('holdfast:waiting'),
  recovering: createPublisher('holdfast:recovering'),
  deadlock: createPublisher('holdfast:deadlock'),
  job: {
    get watched(): boolean {
      return jobs.hasSubscribers
    },
    publish: (trace) => jobs.publish(trace),
  },
}

export function createTrace<T extends object>(name: string): Trace<T> {
  // Keep a reference, or the channels could be garbage-collected along with their subscribers.
  const channels = tracingChannel<T>(name)
  return {
    get watched(): boolean {
      return channels.hasSubscribers
    },
    begin<R>(trace: T, work: () => R): R {
      try {
        return channels.start.runStores(trace, work)
      } finally {
        channels.end.publish(trace)
      }
    },
    end(trace: T): void {
      if ((trace as { error?: unknown }).error !== undefined) channels.error.publish(trace)
      channels.asyncStart.publish(trace)
      channels.asyncEnd.publish(trace)
    },
  }
}

function createPublisher<T extends object>(name: string): (message: T) => void {
  const target = channel(name)
  return (message) => target.publish(message)
}
