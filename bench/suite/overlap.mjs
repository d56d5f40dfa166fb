/** The monotonic clock in nanoseconds, which all processes of a machine share. */
export const now = () => Number(process.hrtime.bigint())

/** @typedef {{ from: number, to: number, fence: number, worker: number }} Hold */

/**
 * Merges the holds that workers recorded for one lock, and checks mutual exclusion.
 * @param {string} contender
 * @param {{ holds: number[] }[]} reports The start, end and fencing token of each hold.
 * @returns {Hold[]} In order of time.
 */
export function checkHolds(contender, reports) {
  const merged = []
  for (const [worker, { holds }] of reports.entries()) {
    for (let index = 0; index < holds.length; index += 3) {
      merged.push({ from: holds[index], to: holds[index + 1], fence: holds[index + 2], worker })
    }
  }
  merged.sort((a, b) => a.from - b.from)
  let overlaps = 0
  let releasedAt = 0
  let fence = 0
  for (const hold of merged) {
    if (hold.from < releasedAt || hold.fence <= fence) overlaps += 1
    releasedAt = Math.max(releasedAt, hold.to)
    fence = Math.max(fence, hold.fence || 0)
  }
  if (overlaps === 0) return merged
  throw new OverlapError(
    `${contender}: ${overlaps} overlap(s): the lock had two holders, or a fencing token did not increase.`,
  )
}

/**
 * The time from each release to the next grant, if that went to a different process.
 * @param {Hold[]} holds In order of time.
 */
export function handoffGapsUs(holds) {
  return holds.flatMap(({ worker, from }, index) => {
    const previous = holds[index - 1]
    return previous && previous.worker !== worker ? (from - previous.to) / 1000 : []
  })
}

/**
 * Counts the calls of one lock that were granted after a later call.
 * @param {{ calledAt: number, hold: number[] }[]} calls
 */
export function countOvertaken(calls) {
  let latestCall = Number.NEGATIVE_INFINITY
  let overtaken = 0
  for (const { calledAt } of calls.toSorted((a, b) => a.hold[0] - b.hold[0])) {
    if (calledAt < latestCall) overtaken += 1
    latestCall = Math.max(latestCall, calledAt)
  }
  return overtaken
}

class OverlapError extends Error {
  name = 'OverlapError'
}
