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
 * @property {number} [callers] The looping callers of each process.
 * @property {number} [workMs] How long a looping caller holds the lock.
 * @property {number} [rampUpMs] Not counted in the rate of looping callers, while the queue fills.
 * @property {number} [roundTripMs] The delay of a relay in front of the server.
 * @property {number} [warmUpCalls] For each process, if not the usual number.
 * @property {number | 'new' | 'known'} locks A number of names that earlier turns have not used, a
 *   new name for each call, or the names of the warm-up.
 */

export const KNOWN_NAMES = 20
export const WORK_MS = 10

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
export const SATURATION = {
  ...BUSY,
  name: 'saturated',
  label: 'saturated lock',
  durationMs: 2000,
  callers: 2,
  workMs: WORK_MS,
  rampUpMs: 300,
}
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

/** @type {Load} Too light for any engine to fall behind. */
export const CALM = {
  ...BUSY,
  name: 'calm',
  label: 'unsaturated lock',
  perSecond: 20,
  rounds: 6,
  durationMs: 1000,
}
/** @type {Load} The work is so short that handoffs limit the lock. */
export const NEARBY = {
  ...BUSY,
  name: 'nearby',
  label: 'short work',
  rounds: 6,
  durationMs: 1000,
  callers: 8,
  workMs: 2,
  rampUpMs: 500,
}
/** @type {Load} The relay would make a full warm-up slow, and the CPU is not the limit here. */
export const DISTANT = {
  ...NEARBY,
  name: 'distant',
  label: 'short work, distant server',
  roundTripMs: 5,
  warmUpCalls: 200,
}

export const SERVICE_LOADS = [NEW, KNOWN, SPREAD, SATURATION, HOT, HOTTER]
export const LOADS = [...SERVICE_LOADS, CALM, NEARBY, DISTANT]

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
