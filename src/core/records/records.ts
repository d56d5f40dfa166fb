import { sleep } from '../contract/clock.ts'
import type { RecordKind, RecordSnapshot, Records, RecordWrite } from '../contract/engine.ts'
import { EngineError, LeaseLostError, UnsupportedError } from '../contract/errors.ts'
import { mayClear } from '../contract/failures.ts'
import type { Lease } from '../lease/lease.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { retryDelayMs } from '../timing/retry.ts'
import { FailureSeries } from '../warnings/failure-series.ts'

/** The longest retention time: 100 years. */
export const MAX_KEEP_MS = 3_155_760_000_000

/** Returns the engine's records, or throws `UnsupportedError`. */
export function recordsOf({ engine }: Runtime, lock?: string): Records {
  if (engine.records !== undefined) return engine.records
  throw new UnsupportedError(
    `The ${engine.name} engine cannot store results or job history. ` +
      'Use any built-in engine except the quorum.',
    lock,
  )
}

/** `Records.read`, with retries for up to `requestTimeoutMs`. */
export async function readRecord(
  runtime: Runtime,
  kind: RecordKind,
  name: string,
): Promise<RecordSnapshot> {
  runtime.assertOpen(name)
  const records = recordsOf(runtime, name)
  return await runtime.requests.withRetry(() => records.read(kind, name), {
    operation: 'read',
    lock: name,
  })
}

/** `Records.write` under the lease of a mutex, with retries for up to `requestTimeoutMs`. */
export async function writeRecord(
  runtime: Runtime,
  lease: Lease,
  record: Omit<RecordWrite, 'sequence'>,
): Promise<boolean> {
  const records = recordsOf(runtime, lease.name)
  const write = { ...record, sequence: ++runtime.lastSequence }
  return await runtime.requests.withRetry(() => records.write(lease.keepAlive.entry, write), {
    operation: 'write',
    lock: lease.name,
  })
}

/**
 * Ends the deletion of a job's data, which reads no longer return, by removing it from storage.
 * Only a record that has expired may be passed to `purge`, which can delete any value.
 */
export async function purgeJobRecord(
  runtime: Runtime,
  lease: Lease,
  method: 'purge' | 'purgeReplaced',
): Promise<void> {
  const { name: lock } = lease
  const records = recordsOf(runtime, lock)
  const purge = async () => await records[method]?.(lease.keepAlive.entry, 'job')
  try {
    if ((await runtime.requests.withRetry(purge, { operation: 'write', lock })) !== false) return
  } catch (cause) {
    if (!(cause instanceof EngineError)) throw cause
    const { engine, transient, category, code, message } = cause
    const problem = `deleted data may still be stored, so repeat the call (${message})`
    const failure = { engine, transient, category, lock, problem, cause }
    throw new EngineError({ ...failure, operation: 'erase', outcome: 'unknown' }, code)
  }
  throw refusedWriteError(lease)
}

/**
 * Retries the write of an outcome for as long as an outage can leave the lease valid, or until
 * `lost` aborts or `endsAt`. A release without the outcome would let the work run again.
 */
export async function writeThroughOutage<T>(
  runtime: Runtime,
  lease: Lease,
  write: () => Promise<T>,
  lost?: AbortSignal,
  endsAt: number = Number.POSITIVE_INFINITY,
): Promise<T> {
  const { clock, closing, random } = runtime
  const series = new FailureSeries(runtime, 'Storing the result of')
  const deadline = Math.min(clock.now() + lease.keepAlive.entry.ttlMs, endsAt)
  for (let failures = 1; ; failures++) {
    try {
      return await write()
    } catch (error) {
      if (!mayClear(error) || clock.now() >= deadline || lost?.aborted) throw error
      series.add(lease.name, error)
      await sleep(clock, retryDelayMs(failures, random), closing)
    }
  }
}

/** The error for a write that the engine refused. `close` may have released the lease first. */
export function refusedWriteError({ name, fence, signal }: Lease): Error {
  return signal.aborted ? (signal.reason as Error) : new LeaseLostError(name, fence, 'refused')
}
