import { channel, tracingChannel } from 'node:diagnostics_channel'
import type { Trace, Traces } from '../core/lease/traces.ts'

/** The channels of this process, by Node's conventions for tracing channels. */
export const traces: Traces = {
  acquire: tracing('holdfast:acquire'),
  hold: tracing('holdfast:hold'),
  renew: tracing('holdfast:renew'),
  waiting: publisher('holdfast:waiting'),
}

function tracing<T extends object>(name: string): Trace<T> {
  // Kept here: a channel that nobody refers to may be collected, with those who bound to it.
  const channels = tracingChannel<unknown, T>(name)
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

function publisher<T extends object>(name: string): (message: T) => void {
  const named = channel(name)
  return (message) => named.publish(message)
}
