import { machineMs } from '../../../system/monotonic.ts'
import { openHoldfast } from '../../common/connection.ts'
import { CommandCounter } from './command-counter.ts'

// One of the two processes that contend for a lock in the handoff benchmark.

interface BenchTask {
  readonly name: string
  readonly url: string
  readonly durationMs: number
}

/** When a lease was granted and when its release began, by `machineMs()`. */
export interface GrantTiming {
  readonly fence: number
  readonly grantedMs: number
  readonly releasedMs: number
}

export interface WorkerReport {
  readonly grants: readonly GrantTiming[]
  readonly sent: number
}

export type WorkerReply = WorkerReport | { readonly error: string }

// Exit with the parent.
process.once('disconnect', () => process.exit(1))
process.once('message', (task: BenchTask) => {
  contend(task).then(
    (report) => process.send?.(report),
    (error: unknown) => process.send?.({ error: String(error) }),
  )
})

async function contend({ name, url, durationMs }: BenchTask): Promise<WorkerReport> {
  const counter = await CommandCounter.start(url)
  const holdfast = await openHoldfast(url)
  const grants: GrantTiming[] = []
  try {
    const lock = holdfast.mutex(name)
    for (const end = machineMs() + durationMs; machineMs() < end;) {
      const lease = await lock.acquire()
      const grantedMs = machineMs()
      grants.push({ fence: lease.fence, grantedMs, releasedMs: machineMs() })
      await lease.release()
    }
  } finally {
    await holdfast.close()
  }
  return { grants, sent: counter.sent }
}
