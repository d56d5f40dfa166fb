import { randomBytes } from 'node:crypto'
import type { Random } from '../core/contract/clock.ts'

const IDENTITY_BYTES = 16
const POOL_BYTES = 256 * IDENTITY_BYTES

let pool: Buffer | undefined
let offset = 0

/** Randomness from the operating system. */
export const systemRandom: Random = {
  identity() {
    // Pooled, because a call to the generator costs ten times as much as the bytes.
    if (pool === undefined || offset >= pool.length) {
      pool = randomBytes(POOL_BYTES)
      offset = 0
    }
    offset += IDENTITY_BYTES
    return pool.toString('hex', offset - IDENTITY_BYTES, offset)
  },
  fraction: () => Math.random(),
}
