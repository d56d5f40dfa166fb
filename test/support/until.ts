import { relative } from 'node:path'
import { fileURLToPath } from 'node:url'

export { until } from '../../scripts/servers/until.mjs'

/**
 * Returns the seed of a random run, `HOLDFAST_SEED` or a fresh one, and prints how to reproduce it.
 * Pass `import.meta.url` of the test file.
 */
export function seed(file: string): number {
  const chosen = process.env['HOLDFAST_SEED']
  const value = chosen === undefined ? Math.floor(Math.random() * 2 ** 32) : Number(chosen)
  if (!Number.isSafeInteger(value)) {
    throw new TypeError(`HOLDFAST_SEED must be an integer, got ${chosen}`)
  }
  const path = relative(process.cwd(), file.startsWith('file:') ? fileURLToPath(file) : file)
  console.log(`seed ${value}: repeat with HOLDFAST_SEED=${value} npx vitest run ${path}`)
  return value
}

/** Creates a seeded generator of numbers in [0, 1). */
export function randomFrom(start: number): () => number {
  let state = start >>> 0
  return () => {
    // mulberry32
    state = (state + 0x6d2b79f5) >>> 0
    let mixed = Math.imul(state ^ (state >>> 15), state | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}
