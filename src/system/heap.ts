import { readEnv } from './env.ts'

const MB = 2 ** 20

/** By default, V8's limit includes up to this much for short-lived objects, however small the rest is. */
const MAX_YOUNG_BYTES = 192 * MB

/**
 * How many bytes of long-lived objects V8 allows, or `Infinity` if that is unknown. A small container
 * can have less memory than that, and then kills the process before its heap is full.
 */
export function heapLimit(): number {
  // Bun derives its figure from the memory in use, and Cloudflare Workers have only a stub.
  if (process.versions['bun'] !== undefined) return Number.POSITIVE_INFINITY
  try {
    const total = process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit
    const { resourceLimits } = process.getBuiltinModule('node:worker_threads')
    // V8 rounds a semi-space up to a power of two, and counts it three times.
    const youngBytes = 3 * 2 ** Math.ceil(Math.log2(readFlag('max-semi-space-size'))) * MB
    // A setting that does not match the limit has no effect, as when dotenv sets NODE_OPTIONS.
    const matches = (bytes: number): boolean =>
      bytes === total - youngBytes || (bytes <= total && bytes >= total - MAX_YOUNG_BYTES)
    const oldSpace = [
      percentageInMb(),
      readFlag('max-old-space-size'),
      resourceLimits.maxOldGenerationSizeMb,
    ]
      .map((megabytes) => Number(megabytes) * MB)
      .find(matches)
    return (oldSpace ?? total) || Number.POSITIVE_INFINITY
  } catch {
    return Number.POSITIVE_INFINITY
  }
}

/** The old space that Node derives from a share of the machine's or container's memory. */
function percentageInMb(): number | undefined {
  const percentage = readFlag('max-old-space-size-percentage')
  if (Number.isNaN(percentage)) return undefined
  const constrained = process.constrainedMemory()
  // Without a constraint, it is 0 or 2 ** 64.
  const isConstrained = constrained > 0 && Number.isSafeInteger(constrained)
  const bytes = isConstrained ? constrained : process.getBuiltinModule('node:os').totalmem()
  return Math.floor((Math.floor(bytes / MB) * percentage) / 100)
}

/** The last value of one of Node's numeric flags, or `NaN`. */
function readFlag(name: string): number {
  const flags = [readEnv('NODE_OPTIONS'), ...process.execArgv].join(' ').replaceAll('_', '-')
  return Number([...flags.matchAll(new RegExp(`--${name}[= ]([\\d.]+)`, 'g'))].at(-1)?.[1])
}

/** The bytes in use, including garbage. Available if `heapLimit` is finite. */
export function heapUsed(): number {
  return process.getBuiltinModule('node:v8').getHeapStatistics().used_heap_size
}
