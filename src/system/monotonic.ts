import { UnsupportedError } from '../core/contract/errors.ts'
import { loadPackage } from './packages.ts'
import { hrtime } from './timers.ts'

/** The C function `clock_gettime`, through the foreign function interface of Bun or Deno. */
type ClockGettime = (clock: number, time: BigInt64Array<ArrayBuffer>) => number

const C_LIBRARIES: Readonly<Record<string, readonly string[]>> = {
  linux: ['libc.so.6', `libc.musl-${process.arch === 'arm64' ? 'aarch64' : 'x86_64'}.so.1`],
  darwin: ['libSystem.B.dylib'],
}

/** The clock that Node reads: `CLOCK_MONOTONIC`, on macOS `CLOCK_MONOTONIC_RAW`. */
const CLOCK_IDS: Readonly<Record<string, number>> = { linux: 1, darwin: 4 }

let readClock: (() => number) | undefined

/**
 * Microseconds on the machine's monotonic clock, which is comparable between processes and
 * runtimes. Throws `UnsupportedError` if this runtime cannot read it.
 */
export function machineMicros(): number {
  readClock ??= openClock()
  return readClock()
}

/** `machineMicros` in fractional milliseconds. */
export function machineMs(): number {
  return machineMicros() / 1000
}

function openClock(): () => number {
  // In Bun and Deno, `process.hrtime` counts from the start of the process.
  const { bun, deno } = process.versions
  if (bun !== undefined) return openFfiClock(`Bun ${bun}`, loadWithBun)
  if (deno !== undefined) return openFfiClock(`Deno ${deno}`, loadWithDeno)
  return () => {
    const [seconds, nanoseconds] = hrtime()
    return seconds * 1_000_000 + Math.floor(nanoseconds / 1000)
  }
}

function openFfiClock(runtime: string, load: (library: string) => ClockGettime): () => number {
  const { platform } = process
  const time = new BigInt64Array(2)
  const id = CLOCK_IDS[platform]
  let cause: unknown
  for (const library of C_LIBRARIES[platform] ?? []) {
    try {
      const read = load(library)
      if (id === undefined || read(id, time) !== 0) continue
      return () => {
        read(id, time)
        return Number(time[0]) * 1_000_000 + Math.floor(Number(time[1]) / 1000)
      }
    } catch (error) {
      cause = error
    }
  }
  const error = new UnsupportedError(
    `${runtime} cannot read the system-wide monotonic clock, which the ` +
      `SQLite engine requires. ${adviceFor(platform)}`,
  )
  error.cause = cause
  throw error
}

function adviceFor(platform: string): string {
  if (C_LIBRARIES[platform] === undefined)
    return 'On this platform, use Node, or connect to Redis, PostgreSQL, MySQL or MongoDB.'
  return 'Deno' in globalThis
    ? 'Run Deno with FFI permission (--allow-ffi, or -A), use Node, ' +
        'or connect to Redis, PostgreSQL, MySQL or MongoDB.'
    : 'Use Node, or connect to Redis, PostgreSQL, MySQL or MongoDB.'
}

type Dlopen = (
  library: string,
  symbols: object,
) => { readonly symbols: Readonly<Record<string, (...args: unknown[]) => number>> }

interface BunFfi {
  readonly dlopen: Dlopen
  readonly ptr: (memory: BigInt64Array) => unknown
}

interface DenoGlobal {
  readonly dlopen: Dlopen
}

function loadWithBun(library: string): ClockGettime {
  const { dlopen, ptr } = loadPackage('bun:ffi') as BunFfi
  const symbol = { args: ['i32', 'ptr'], returns: 'i32' }
  const { symbols } = dlopen(library, { clock_gettime: symbol })
  return (id, time) => symbols['clock_gettime']?.(id, ptr(time)) ?? -1
}

function loadWithDeno(library: string): ClockGettime {
  const { Deno } = globalThis as unknown as { Deno: DenoGlobal }
  const symbol = { parameters: ['i32', 'buffer'], result: 'i32' }
  const { symbols } = Deno.dlopen(library, { clock_gettime: symbol })
  return (id, time) => symbols['clock_gettime']?.(id, time) ?? -1
}
