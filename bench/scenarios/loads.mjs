// The loads of the service scenarios.
import { createHash } from 'node:crypto'

/**
 * @typedef {object} Load
 * @property {string} name What `--load` selects it by.
 * @property {string} label
 * @property {number} processes
 * @property {number} rounds
 * @property {number} durationMs The length of one contender's turn in a round.
 * @property {number} [perSecond] Without it, callers acquire in a loop.
 * @property {number | 'new' | 'known'} locks A number of names that earlier turns have not used, a
 *   new name for each call, or the names of the warm-up.
 */

export const KNOWN_NAMES = 20

const LIGHT = { name: 'light', processes: 1, rounds: 6, durationMs: 1000, perSecond: 20 }
const BUSY = { processes: 4, rounds: 3, locks: 1 }

/** @type {Load} */
export const NEW = { ...LIGHT, label: 'new names', locks: 'new' }
/** @type {Load} */
export const KNOWN = { ...LIGHT, label: 'known names', locks: 'known' }
/** @type {Load} */
export const SPREAD = {
  ...BUSY,
  name: 'spread',
  label: '1,000 locks',
  perSecond: 200,
  locks: 1000,
  durationMs: 2000,
}
/** @type {Load} */
export const SATURATION = { ...BUSY, name: 'saturated', label: 'saturated lock', durationMs: 2000 }
/** @type {Load} */
export const HOT = { ...BUSY, name: 'hot', label: 'one lock', perSecond: 50, durationMs: 6000 }
/** @type {Load} Shows how much headroom each engine has. */
export const HOTTER = {
  ...BUSY,
  name: 'hotter',
  label: 'one busier lock',
  perSecond: 65,
  durationMs: 4000,
}

export const LOADS = [NEW, KNOWN, SPREAD, SATURATION, HOT, HOTTER]

/**
 * @param {number} worker
 * @param {number} call
 */
export const knownName = (worker, call) => `known:${worker}:${call % KNOWN_NAMES}`

/**
 * The Poisson arrivals of a round, which are the same for every contender and in every run.
 * @param {Load} load
 * @param {number} round
 * @returns {{ atMs: number, name: string, worker: number }[]}
 */
export function arrivalsOf({ label, processes, perSecond, locks, durationMs }, round) {
  const length = Math.ceil((perSecond * durationMs) / 1000)
  return Array.from({ length }, (_, call) => {
    const random = createHash('sha256').update(`${label}:${round}:${call}`).digest()
    const worker = random[8] % processes
    const lock = typeof locks === 'number' ? random.readUInt32BE(4) % locks : call
    return {
      atMs: (random.readUInt32BE(0) / 2 ** 32) * durationMs,
      name: locks === 'known' ? knownName(worker, lock) : `${label}:${round}:${lock}`,
      worker,
    }
  })
}
