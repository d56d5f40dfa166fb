import { refuseLazyResult } from '../core/monitors/unfinished-result.ts'
import { sharedState } from '../core/util/copies.ts'
import type { Holdfast } from '../index.ts'
import { type JobRunContext, NonRetryableError } from '../schedule/index.ts'

type Work = () => unknown

/** A job's call of its method. Copies of any version share these, so the members are fixed. */
interface JobCall {
  readonly key: string | symbol
  /** Whether the job started the current code. A request may call the same method meanwhile. */
  isCurrent(): boolean
  /** Runs the body of a `@Locked` method under the mutex `name`, which `run` would acquire. */
  runLocked(name: string, body: Work, run: (work: Work) => Promise<unknown>): Promise<unknown>
}

/** The calls in progress on each provider. */
function jobCalls(): WeakMap<object, Set<JobCall>> {
  return sharedState(globalThis, 'nestjs.jobCalls', () => new WeakMap<object, Set<JobCall>>())
}

/** The job whose own call of the method `key` this is, if any. */
export function currentJobCall(instance: object, key: string | symbol): JobCall | undefined {
  const calls = jobCalls().get(instance)
  return calls && [...calls].find((call) => call.key === key && call.isCurrent())
}

/**
 * Calls a job's method with all its decorators. The job holds the mutex of its name, so a `@Locked`
 * of that name would wait forever. It borrows the job's lease instead, for one call at a time.
 */
export async function callAsJob(
  { runtime }: Holdfast,
  instance: object,
  key: string | symbol,
  context: JobRunContext,
): Promise<unknown> {
  const { lease } = context
  let borrower: Promise<unknown> | undefined
  const call: JobCall = {
    key,
    isCurrent: () => runtime.reentry.leases?.includes(lease) === true,
    runLocked(name, body, run) {
      const work = async (): Promise<unknown> => {
        const result = await body()
        // After the TypeError of `run`, a retry would repeat the work that came before.
        refuseLazyResult(name, result, NonRetryableError)
        return result
      }
      if (name !== lease.name || borrower !== undefined || !lease.held) return run(work)
      // Deferred, so that a call from inside the body already sees the borrower.
      borrower = Promise.resolve()
        .then(work)
        .finally(() => {
          borrower = undefined
        })
      return borrower
    },
  }
  const calls = jobCalls().getOrInsertComputed(instance, () => new Set())
  calls.add(call)
  try {
    // The method is looked up late, so that other decorators apply in any order.
    return await Reflect.get(instance, key).call(instance, context)
  } finally {
    calls.delete(call)
    // An outer decorator may have stopped waiting, as after a timeout. The body keeps its lock.
    await borrower?.catch(() => undefined)
  }
}
