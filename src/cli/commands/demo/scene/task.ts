import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast, Lease } from '../../../../index.ts'
import type { SceneConfig, WorkerMessage } from './protocol.ts'

export interface TaskContext {
  readonly name: string
  readonly report: (message: WorkerMessage) => void
  /** Resolves when the coordinator lets a paused task continue. */
  readonly resumed: Promise<unknown>
  readonly signal: AbortSignal
}

const PROGRESS_INTERVAL_MS = 60

/** Acquires the lock, simulates work and releases it. Errors are reported, not thrown. */
export async function runTask(
  holdfast: Holdfast,
  config: SceneConfig,
  context: TaskContext,
): Promise<void> {
  const { scene, lock, ttlMs, timeoutMs } = config
  const { name, report, signal } = context
  holdfast.on('waiting', ({ ahead, occupant }) => {
    report({ type: 'waits', ahead, holder: occupant?.identity })
  })
  try {
    report({ type: 'tries' })
    const mutex = holdfast.mutex(lock, { ttlMs, label: name })
    const lease = await (scene === 'try'
      ? mutex.tryAcquire()
      : mutex.acquire({ timeoutMs, signal }))
    if (lease === null) {
      report({ type: 'refused', holder: (await holdfast.inspect(lock))?.holders[0]?.identity })
      return
    }
    report({ type: 'acquires', value: lease.identity, fence: lease.fence })
    if (await simulateWork(lease, config, context)) {
      report({ type: 'completes' })
    } else if (!lease.held) {
      report({ type: 'loses', message: (lease.signal.reason as Error).message })
      await lease.release()
      return
    }
    report({ type: 'releases' })
    report({ type: 'released', confirmed: await lease.release() })
  } catch (error) {
    if (!signal.aborted) report({ type: 'fails', message: (error as Error).message })
  }
}

/** Resolves to false if the lease is lost or the demo is stopped first. */
async function simulateWork(
  lease: Lease,
  { scene, taskMs }: SceneConfig,
  { report, resumed, signal: stop }: TaskContext,
): Promise<boolean> {
  const signal = AbortSignal.any([lease.signal, stop])
  const pause = () => Promise.race([resumed, once(signal, 'abort')])
  const startedAtMs = performance.now()
  let mustWrite = scene === 'crash'
  for (let elapsedMs = 0; !signal.aborted; elapsedMs = performance.now() - startedAtMs) {
    const progress = Math.min(1, elapsedMs / taskMs)
    report({ type: 'executes', progress })
    if (mustWrite && progress >= 0.5) {
      mustWrite = false
      report({ type: 'writes', fence: lease.fence })
      await pause()
    }
    if (progress === 1) break
    const delayMs = Math.min(PROGRESS_INTERVAL_MS, taskMs - elapsedMs)
    await sleep(delayMs, undefined, { signal }).catch(() => {})
  }
  if (scene === 'try' && !signal.aborted) await pause()
  return !signal.aborted
}
