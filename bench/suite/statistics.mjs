/** The value below which `part` of the numbers lie. */
export function quantile(numbers, part) {
  const sorted = Float64Array.from(numbers).sort()
  if (sorted.length === 0) return Number.NaN
  const at = (sorted.length - 1) * part
  const low = sorted[Math.floor(at)]
  const high = sorted[Math.ceil(at)]
  return low + (high - low) * (at - Math.floor(at))
}

export const median = (numbers) => quantile(numbers, 0.5)

/** The fewest samples that give a 95% confidence interval. */
export const MIN_ROUNDS = 6

/** @typedef {{ median: number, rounds: number, low?: number, high?: number }} Estimate */

/**
 * The median of the finite samples and, from six samples on, its 95% confidence interval. The
 * interval comes from order statistics, so it assumes no distribution.
 * @param {number[]} samples
 * @returns {Estimate}
 */
export function estimate(samples) {
  const sorted = Float64Array.from(samples.filter(Number.isFinite)).sort()
  const rounds = sorted.length
  const result = { median: median(sorted), rounds }
  if (rounds < MIN_ROUNDS) return result
  const index = Math.max(0, Math.floor((rounds - 1 - 1.96 * Math.sqrt(rounds)) / 2))
  return { ...result, low: sorted[index], high: sorted[rounds - 1 - index] }
}

/**
 * Turns a ratio of rates into a ratio of times.
 * @param {Estimate} ratio
 */
export const invert = ({ median, low, high }) => ({
  median: 1 / median,
  ...(low !== undefined && { low: 1 / high, high: 1 / low }),
})

/** @param {number[]} numbers */
export const sum = (numbers) => numbers.reduce((total, number) => total + number, 0)

/** Jain's index of fairness: 1 when all got the same, 1/n when one got everything. */
export function jain(shares) {
  return sum(shares) ** 2 / (shares.length * sum(shares.map((share) => share ** 2)))
}
