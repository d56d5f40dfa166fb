import type { Evidence } from './judge.ts'
import type { Turn } from './records.ts'
import { lagWithin } from './recovery.ts'

/** For so long a call is tried, and so long the machine may stand still without failing it. */
const CALL_MS = 6000
const STILL_MS = 300

/**
 * What holds besides where nothing was lost, since every fault was a switch that somebody planned:
 * no lease ends, no call fails, and `recoveryMs` later everybody has the place in the line again and
 * no lock lies idle while somebody waits for it.
 */
export function planned(
  evidence: Evidence,
  locks: readonly (readonly Turn[])[],
  violations: string[],
): { lost: number; failed: number; overtaken: number; idleMs: number } {
  const turns = evidence.journals.flatMap((journal) => journal.turns)
  const lost = turns.filter(({ toldAt, enteredAt, grantedAt }) => {
    return toldAt !== undefined || (grantedAt !== undefined && enteredAt === undefined)
  })
  for (const { turn, lock, toldAt = 0, enteredAt = 0, why } of lost.slice(0, 5)) {
    const after = (toldAt - enteredAt).toFixed(0)
    violations.push(`${turn} lost its lease of ${lock} after ${after} ms: ${why ?? 'no reason'}`)
  }
  const stoodStill = (at: number): boolean => lagOf(evidence, at - CALL_MS, at) > STILL_MS
  const failed = evidence.journals.flatMap(({ failedAt = [] }) => failedAt)
  const unexplained = failed.filter((at) => !stoodStill(at))
  if (unexplained.length > 0) {
    violations.push(
      `${unexplained.length} calls failed, the first at ${unexplained[0]?.toFixed(1)}`,
    )
  }
  const overtaken = locks.flatMap(overtakenIn).filter(([, { askedAt }]) => {
    // Until a waiter hears from the new primary it may miss its turn, and comes back to its place.
    const { strikes, recoveryMs } = evidence
    const [last] = strikes.filter(({ from }) => from <= askedAt).slice(-1)
    return last === undefined || unexcused(evidence, last.until, askedAt) > recoveryMs
  })
  for (const [first, second] of overtaken.slice(0, 5)) {
    const [since, asked] = [first.waitsAt ?? 0, second.askedAt].map((at) => at.toFixed(1))
    violations.push(
      `${second.lock}: ${second.turn}, who asked at ${asked}, came before ${first.turn}, ` +
        `who had waited since ${since}`,
    )
  }
  const pauses = [
    ...locks.flatMap(idle),
    ...evidence.journals.flatMap(({ served }) => gaps(served)),
  ]
  const waited = pauses.map(([from, to]) => unexcused(evidence, from, to))
  const idleMs = Math.max(0, ...waited)
  const slow = waited.filter((ms) => ms > evidence.recoveryMs)
  if (slow.length > 0) {
    violations.push(`nobody was served for ${idleMs.toFixed(0)} ms (${slow.length} times)`)
  }
  return { lost: lost.length, failed: failed.length, overtaken: overtaken.length, idleMs }
}

/**
 * Pairs of which the second was granted first, although it asked when the first had a place. The
 * fence says in which order they were granted, whatever became of the news.
 */
function overtakenIn(all: readonly Turn[]): [Turn, Turn][] {
  const byFence = [...all].sort((a, b) => (b.fence ?? 0) - (a.fence ?? 0))
  const pairs: [Turn, Turn][] = []
  const placedAt = ({ waitsAt = Number.POSITIVE_INFINITY }: Turn): number => waitsAt
  let first: Turn | undefined
  for (const turn of byFence) {
    if (first && placedAt(first) < turn.askedAt) pairs.push([first, turn])
    if (first === undefined || placedAt(turn) < placedAt(first)) first = turn
  }
  return pairs
}

/** When nobody had the lock although the next one had asked for it. */
function idle(all: readonly Turn[]): [number, number][] {
  const pauses: [number, number][] = []
  let free = 0
  for (const { askedAt, enteredAt = 0, exitedAt = Number.POSITIVE_INFINITY } of all) {
    if (free > 0 && enteredAt > free) pauses.push([Math.max(free, askedAt), enteredAt])
    free = Math.max(free, exitedAt)
  }
  return pauses
}

const gaps = (served: readonly number[] = []): [number, number][] =>
  served.slice(1).map((at, index) => [served[index] ?? at, at])

/** What is left of a time without that of the switches themselves and that of the machine. */
function unexcused(evidence: Evidence, from: number, to: number): number {
  const switching = evidence.strikes.reduce(
    (sum, strike) => sum + Math.max(0, Math.min(to, strike.until) - Math.max(from, strike.from)),
    0,
  )
  return to - from - switching - 2 * lagOf(evidence, from, to)
}

const lagOf = ({ strikes, journals, lags = [] }: Evidence, from: number, to: number): number =>
  lagWithin([...journals, { process: 'laboratory', lags }], strikes, from, to)
