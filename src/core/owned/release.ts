import { sleep } from '../contract/clock.ts'
import type { QueueEntry } from '../contract/engine.ts'
import { EngineError } from '../contract/errors.ts'
import { safetyMarginMs } from '../lease/keep-alive.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { abortable } from '../util/abort.ts'

/**
 * Releases an owner's entry, and rejects only once no request can take effect any more: the owner
 * may then acquire or extend the lock, which keeps the identity that those requests name. A reply
 * needs no such wait, because it means that the identity has gone for good.
 */
export async function releaseOwned(
  { clock, engine, requests }: Runtime,
  entry: QueueEntry,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  let inDoubtUntil = Number.NEGATIVE_INFINITY
  let attempt: Promise<boolean> | undefined
  const send = async (): Promise<boolean> => {
    signal?.throwIfAborted()
    let validUntil = inDoubtUntil
    const onSend = (validMs: number): void => {
      validUntil = Math.max(validUntil, clock.now() + validMs + safetyMarginMs(validMs))
    }
    try {
      // Forced, so that the process that acquired the lock cannot reclaim it after a failover.
      return await engine.release(entry, { force: true, onSend })
    } catch (error) {
      if (!(error instanceof EngineError) || error.outcome !== 'none') inDoubtUntil = validUntil
      throw error
    }
  }
  try {
    return await abortable(signal, () => requests.release(() => (attempt = send())))
  } catch (error) {
    await Promise.allSettled([attempt])
    while (clock.now() < inDoubtUntil) await sleep(clock, inDoubtUntil - clock.now())
    throw error
  }
}
