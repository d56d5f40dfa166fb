import type { Random } from '../contract/clock.ts'

/** Exponential backoff: `initialMs` for retry 0, doubled for each later one, up to `maxMs`. */
export function backoffMs(retries: number, initialMs: number, maxMs: number): number {
  return Math.min(maxMs, initialMs * 2 ** retries)
}

/** Between half of `delayMs` and all of it, so that processes do not retry in step. */
export function withJitter(delayMs: number, random: Pick<Random, 'fraction'>): number {
  return delayMs * (0.5 + random.fraction() / 2)
}
