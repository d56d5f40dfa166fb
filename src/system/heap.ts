import { readEnv } from './env.ts'

const MB = 2 ** 20

/** V8's limit includes up to this much for short-lived objects, however small the rest is. */
const MAX_YOUNG_BYTES = 192 * MB

const OLD_SPACE_FLAG = /--max[-_]old[-_]space[-_]size=(\d+)/g

/** How many bytes of long-lived objects the heap can hold, or `Infinity` if that is unknown. */
export function heapLimit(): number {
  // Bun derives its figure from the memory in use, and Cloudflare Workers have only a stub.
  if (process.versions['bun'] !== undefined) return Number.POSITIVE_INFINITY
  try {
    const total = process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit
    const { resourceLimits } = process.getBuiltinModule('node:worker_threads')
    const flags = [readEnv('NODE_OPTIONS'), ...process.execArgv].join(' ')
    const flag = [...flags.matchAll(OLD_SPACE_FLAG)].at(-1)?.[1]
    // A setting that does not match the limit has no effect, as when dotenv sets NODE_OPTIONS.
    const oldSpace = [flag, resourceLimits.maxOldGenerationSizeMb]
      .map((megabytes) => Number(megabytes) * MB)
      .find((bytes) => bytes <= total && bytes >= total - MAX_YOUNG_BYTES)
    return (oldSpace ?? total) || Number.POSITIVE_INFINITY
  } catch {
    return Number.POSITIVE_INFINITY
  }
}
