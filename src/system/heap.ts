import { readEnv } from './env.ts'

const MB = 2 ** 20

const OLD_SPACE_FLAG = /--max[-_]old[-_]space[-_]size=(\d+)/g

/** How many bytes of long-lived objects the heap can hold, or `Infinity` if that is unknown. */
export function heapLimit(): number {
  // Bun derives its figure from the memory in use, and Workers have only a stub.
  if (process.versions['bun'] !== undefined) return Number.POSITIVE_INFINITY
  try {
    const total = process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit
    // V8's figure includes up to 192 MB for short-lived objects, however small this flag is.
    const flags = [readEnv('NODE_OPTIONS'), ...process.execArgv].join(' ')
    const oldSpace = Number([...flags.matchAll(OLD_SPACE_FLAG)].at(-1)?.[1]) * MB
    return Math.min(total, oldSpace || total) || Number.POSITIVE_INFINITY
  } catch {
    return Number.POSITIVE_INFINITY
  }
}
