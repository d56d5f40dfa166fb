import { UnsupportedError } from '../core/contract/errors.ts'
import { loadPackage } from './packages.ts'
import { hrtime } from './timers.ts'

/** What Bun and Deno offer to call a function of the C library. */
interface ForeignFunctions {
  clockGettime(library: string): (clock: number, time: BigInt64Array<ArrayBuffer>) => number
}

/** The C library by the names that systems give it. */
const C_LIBRARIES: Readonly<Record<string, readonly string[]>> = {
  linux: ['libc.so.6', `libc.musl-${process.arch === 'arm64' ? 'aarch64' : 'x86_64'}.so.1`],
  darwin: ['libSystem.B.dylib'],
}

/** The clock that Node reads: `CLOCK_MONOTONIC`, on macOS `CLOCK_MONOTONIC_RAW`. */
const CLOCKS: Readonly<Record<string, number>> = { linux: 1, darwin: 4 }

let clock: (() => number) | undefined

/**
 * Microseconds of the machine's monotonic clock, which has one zero for all processes, whatever
 * runtime they are of. Throws `UnsupportedError` where this runtime cannot read it.
 */
export function machineMicros(): number {
  clock ??= openClock()
  return clock()
}

/** The same in milliseconds, with fractions. */
export function machineMs(): number {
  return machineMicros() / 1000
}

function openClock(): () => number {
  const functions = foreignFunctions()
  if (functions === undefined) {
    return () => {
      const [seconds, nanoseconds] = hrtime()
      return seconds * 1_000_000 + Math.floor(nanoseconds / 1000)
    }
  }
  // Their own `process.hrtime` begins with the process.
  return foreignClock(functions)
}

/** Exported for its test. */
export function foreignClock(
  functions: ForeignFunctions,
  platform: string = process.platform,
): () => number {
  const time = new BigInt64Array(2)
  const id = CLOCKS[platform]
  let cause: unknown
  for (const library of C_LIBRARIES[platform] ?? []) {
    try {
      const read = functions.clockGettime(library)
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
    `${runtimeName()} cannot read the clock that all processes of a machine share, which locks in ` +
      `a file go by. ${adviceFor(platform)}`,
  )
  error.cause = cause
  throw error
}

function adviceFor(platform: string): string {
  if (C_LIBRARIES[platform] === undefined) return 'On this system use Node, or a Redis.'
  return 'Deno' in globalThis
    ? 'Allow Deno to ask the C library for it (--allow-ffi, or -A), or use Node or a Redis.'
    : 'Use Node, or a Redis.'
}

function runtimeName(): string {
  const { bun, deno } = process.versions as Readonly<Record<string, string | undefined>>
  return bun === undefined ? `Deno ${deno}` : `Bun ${bun}`
}

type Open = (
  library: string,
  symbols: object,
) => { readonly symbols: Readonly<Record<string, (...args: unknown[]) => number>> }

interface BunFfi {
  readonly dlopen: Open
  readonly ptr: (memory: BigInt64Array) => unknown
}

interface DenoGlobal {
  readonly dlopen: Open
}

function foreignFunctions(): ForeignFunctions | undefined {
  const { bun, deno } = process.versions as Readonly<Record<string, string | undefined>>
  if (bun !== undefined) {
    return {
      clockGettime(library) {
        const { dlopen, ptr } = loadPackage('bun:ffi') as BunFfi
        const symbol = { args: ['i32', 'ptr'], returns: 'i32' }
        const { symbols } = dlopen(library, { clock_gettime: symbol })
        return (id, time) => symbols['clock_gettime']?.(id, ptr(time)) ?? -1
      },
    }
  }
  if (deno === undefined) return undefined
  return {
    clockGettime(library) {
      const { Deno } = globalThis as unknown as { Deno: DenoGlobal }
      const symbol = { parameters: ['i32', 'buffer'], result: 'i32' }
      const { symbols } = Deno.dlopen(library, { clock_gettime: symbol })
      return (id, time) => symbols['clock_gettime']?.(id, time) ?? -1
    },
  }
}
