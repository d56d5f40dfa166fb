import type { Engine } from 'holdfast'
import { type Clock, sleep } from '../../../src/core/contract/clock.ts'

export function range(length: number): number[] {
  return Array.from({ length }, (_, index) => index)
}

/** Logs an engine's acquires and releases, counts its renewed entries, and delays its replies. */
export function countCalls(engine: Engine, clock: Clock, latencyMs: number) {
  const seen = { log: [] as string[], maxInFlight: 0, renewed: 0 }
  let inFlight = 0
  const send = async <T>(call: string, reply: () => Promise<T>): Promise<T> => {
    seen.log.push(call)
    seen.maxInFlight = Math.max(seen.maxInFlight, ++inFlight)
    try {
      return await reply()
    } finally {
      if (latencyMs > 0) await sleep(clock, latencyMs)
      inFlight -= 1
    }
  }
  const acquire = engine.acquire.bind(engine)
  const release = engine.release.bind(engine)
  const renew = engine.renew.bind(engine)
  engine.acquire = (claim) => send(`acquire ${claim.name}`, () => acquire(claim))
  engine.release = (entry, options) => send(`release ${entry.name}`, () => release(entry, options))
  engine.renew = (entries, onStatus) => {
    seen.renewed += entries.length
    return renew(entries, onStatus)
  }
  return seen
}
