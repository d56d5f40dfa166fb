import type { Recovery } from '../contract/engine.ts'
import type { Runtime } from '../runtime/runtime.ts'

export async function readRecovery(runtime: Runtime): Promise<Recovery | null> {
  runtime.assertOpen()
  return await runtime.requests.withRetry(async () => (await runtime.engine.recovery?.()) ?? null)
}

export async function endRecovery(runtime: Runtime): Promise<boolean> {
  runtime.assertOpen()
  const { engine, requests, pauseWarnings } = runtime
  const wasPaused = await requests.release(async () => (await engine.endRecovery?.()) ?? false)
  pauseWarnings.reset()
  return wasPaused
}
