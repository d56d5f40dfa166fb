import { randomBytes } from 'node:crypto'
import { closeSync, constants, openSync, readSync } from 'node:fs'
import type { Random } from '../core/contract/clock.ts'

const IDENTITY_BYTES = 16
const POOL_BYTES = 256 * IDENTITY_BYTES

/** Enough for a short CLI command. Before Linux 5.6, `/dev/random` is easily depleted. */
const INITIAL_POOL_BYTES = 3 * IDENTITY_BYTES

let pool: Buffer | undefined
let offset = 0

/** Randomness from the operating system. */
export const systemRandom: Random = {
  identity() {
    // Pooled, because a call to the generator costs ten times as much as the bytes.
    if (pool === undefined || offset >= pool.length) {
      pool = (pool === undefined && readRandomDevice(INITIAL_POOL_BYTES)) || randomBytes(POOL_BYTES)
      offset = 0
    }
    offset += IDENTITY_BYTES
    return pool.toString('hex', offset - IDENTITY_BYTES, offset)
  },
  fraction: () => Math.random(),
}

/**
 * Avoids loading `node:crypto`, which would take a tenth of the CLI's startup time. Returns
 * `undefined` if the kernel lacks entropy, as it may just after boot: two machines cloned from one
 * image must not generate the same identities.
 */
function readRandomDevice(count: number): Buffer | undefined {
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
