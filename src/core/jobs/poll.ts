/** Waiting for what another process, or a schedule of this one, is about to store. */
import { sleep } from '../contract/clock.ts'
import type { Runtime } from '../runtime/runtime.ts'

const CHECK_MS = 200

/** `schedule` returns, and `refresh` resolves, before the job has been stored. */
export const REGISTRATION_MS = 2000

/** Resolves to the first value of `read`, or to `undefined` after `timeoutMs`. */
export async function poll<T>(
  { clock }: Runtime,
  timeoutMs: number,
  read: () => Promise<T | undefined>,
  signal?: AbortSignal,
): Promise<T | undefined> {
  const deadline = clock.now() + timeoutMs
  for (;;) {
    const value = await read()
    if (value !== undefined || clock.now() >= deadline) return value
    await sleep(clock, Math.min(CHECK_MS, deadline - clock.now()), signal)
  }
}
