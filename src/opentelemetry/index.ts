import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { diag, type MeterProvider, metrics, type TracerProvider, trace } from '@opentelemetry/api'
import type { RenewTrace } from '../core/contract/trace.ts'
import type { AcquireTrace, HoldTrace } from '../core/lease/traces.ts'
import { optionNames, warnUnknownOptions } from '../core/options/option-names.ts'
import { checkFunction, checkObject } from '../core/options/validation.ts'
import { Acquires } from './acquires.ts'
import { Holds } from './holds.ts'
import { LockNames, type LockNaming } from './lock-names.ts'
import { Meters } from './meters.ts'
import { Renewals } from './renewals.ts'

export type { LockNaming } from './lock-names.ts'

/** Inlined because a bundle cannot read package.json. A test keeps the two equal. */
const VERSION = '0.1.0'

/** Options for `instrument`. */
export interface InstrumentOptions {
  /** Defaults to the global tracer provider. */
  readonly tracerProvider?: TracerProvider | undefined
  /** Defaults to the global meter provider at the time of the call. */
  readonly meterProvider?: MeterProvider | undefined
  /**
   * Maps a lock name to the `holdfast.lock.name` attribute; return `undefined` to omit it. Names
   * are omitted by default because they often contain user or order IDs. Metrics keep the first 100
   * distinct values and report the rest as `_OTHER`. Error messages contain the lock name, so they
   * are recorded only if this function returns the name unchanged.
   */
  readonly lockName?: LockNaming | undefined
}

const OPTION_NAMES = optionNames<InstrumentOptions>('instrument', {
  tracerProvider: true,
  meterProvider: true,
  lockName: true,
})

/**
 * Records OpenTelemetry spans and metrics for every Holdfast in this process. Call it once, after
 * starting the SDK. Returns a function that stops recording and ends open spans. Reporting errors
 * go only to OpenTelemetry's `diag`. Throws TypeError for an invalid option.
 *
 * @example
 * ```ts
 * const stop = instrument({ lockName: (name) => name.split(':')[0] })
 * ```
 */
export function instrument(options: InstrumentOptions = {}): () => void {
  checkObject('options', options)
  warnUnknownOptions(options, OPTION_NAMES, ({ code, seen, endangers, advice }) => {
    process.emitWarning(`${seen} ${endangers} ${advice}`, { type: 'HoldfastWarning', code })
  })
  const { tracerProvider = trace, meterProvider = metrics, lockName } = options
  if (lockName !== undefined) checkFunction('lockName', lockName)
  const tracer = tracerProvider.getTracer('holdfast', VERSION)
  const meters = new Meters(meterProvider.getMeter('holdfast', VERSION))
  const names = new LockNames(lockName)
  const acquires = new Acquires(tracer, meters, names)
  const holds = new Holds(tracer, meters, names)
  const renewals = new Renewals(meters, names)
  const subscriptions = [
    listen<AcquireTrace>('tracing:holdfast:acquire:start', (traced) => acquires.start(traced)),
    listen<AcquireTrace>('holdfast:waiting', (traced) => acquires.waiting(traced)),
    listen<AcquireTrace>('holdfast:recovering', (traced) => acquires.recovering(traced)),
    listen<AcquireTrace>('tracing:holdfast:acquire:asyncEnd', (traced) => acquires.end(traced)),
    listen<HoldTrace>('tracing:holdfast:hold:start', (traced) =>
      holds.start(traced, acquires.origin(traced.acquire)),
    ),
    listen<HoldTrace>('tracing:holdfast:hold:asyncEnd', (traced) => holds.end(traced)),
    listen<RenewTrace>('tracing:holdfast:renew:asyncEnd', (traced) => renewals.end(traced)),
  ]
  return () => {
    for (const end of subscriptions.splice(0)) end()
    acquires.stop()
    holds.stop()
  }
}

/** Subscribes to a diagnostics channel, and returns a function that unsubscribes. */
function listen<T>(name: string, listener: (traced: T) => void): () => void {
  const onMessage = (message: unknown): void => {
    try {
      listener(message as T)
    } catch (error) {
      // Node treats an error from a subscriber as an uncaught exception.
      diag.error(`holdfast: recording telemetry for ${name} failed`, error)
    }
  }
  subscribe(name, onMessage)
  return () => {
    unsubscribe(name, onMessage)
  }
}
