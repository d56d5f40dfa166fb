import type { Recovery } from '../contract/engine.ts'
import type { Finding } from '../contract/finding.ts'
import { describeRecovery } from '../contract/recovery.ts'
import type { Runtime } from '../lease/runtime.ts'

export async function readRecovery(runtime: Runtime): Promise<Recovery | null> {
  runtime.assertOpen()
  return await runtime.requests.withRetry(async () => (await runtime.engine.recovery?.()) ?? null)
}

export async function endRecovery(runtime: Runtime): Promise<boolean> {
  runtime.assertOpen()
  return await runtime.requests.release(async () => (await runtime.engine.endRecovery?.()) ?? false)
}

export function recoveryFinding(recovery: Recovery): Finding {
  const isServerWide = recovery.scope === 'server'
  const subject = isServerWide ? 'The server' : 'At least one lock with a long lease'
  return {
    code: 'recovering',
    severity: 'warning',
    seen: `${subject} is ${describeRecovery(recovery)}. Leases may have been lost in a restart or failover.`,
    endangers: isServerWide
      ? 'No new lease is granted on that server until the pause ends.'
      : 'Those locks are not granted until their pauses end. Other locks work.',
    advice:
      'Wait. If all earlier holders have stopped, end the pause with "holdfast recovery end" or ' +
      'holdfast.endRecovery().',
  }
}
