import { randomBytes } from 'node:crypto'
import { closeSync, constants, openSync, readSync } from 'node:fs'
import type { Random } from '../core/contract/clock.ts'

const IDENTITY_BYTES = 16
const POOL_BYTES = 256 * IDENTITY_BYTES

/** What a short command needs: no more, since systems before Linux 5.6 have little of it. */
const FIRST_BYTES = 3 * IDENTITY_BYTES

let pool: Buffer | undefined
let used = 0

/** Chance from the operating system. */
export const systemRandom: Random = {
  identity() {
    // One call for many: asking the generator costs ten times as much as the bytes.
    if (pool === undefined || used >= pool.length) {
      pool = (pool === undefined && fromDevice(FIRST_BYTES)) || randomBytes(POOL_BYTES)
      used = 0
    }
    used += IDENTITY_BYTES
    return pool.toString('hex', used - IDENTITY_BYTES, used)
  },
  fraction: () => Math.random(),
}

/**
 * The bytes without `node:crypto`, which the command line would load for nothing else: that takes a
 * tenth of its start. Gives none where the system has too few that nobody can foresee, as it may
 * just after it was started: two machines that were made from one image must not draw the same.
 */
function fromDevice(count: number): Buffer | undefined {
  try {
    const device = openSync('/dev/random', constants.O_RDONLY | constants.O_NONBLOCK)
    try {
      const bytes = Buffer.alloc(count)
      return readSync(device, bytes) === count ? bytes : undefined
    } finally {
      closeSync(device)
    }
  } catch {
    return undefined
  }
}
