import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { uptime } from 'node:os'
import { machineMicros } from '../../../system/monotonic.ts'
import { type SuspendSources, Suspends } from '../../../system/suspends.ts'
import { wallClockMs } from '../../../system/timers.ts'

/** The clocks that all processes of one machine read alike: one zero for all of them. */
export interface MachineSources extends SuspendSources {
  /** Names this boot; `''` where the system does not tell. */
  readonly boot: string
}

/**
 * The moment on this machine: the monotonic clock, raised by the time that the machine was
 * suspended. How much that is stands in the file, so that all processes say the same.
 */
export class MachineClock extends Suspends {
  readonly sources: MachineSources

  constructor(sources: MachineSources) {
    super(sources)
    this.sources = sources
  }

  monotonicUs(): number {
    return this.sources.monotonicUs()
  }

  /**
   * For a boot that nobody has measured yet. A container may see an uptime of its own: a sum below
   * zero would be a suspend to a process that sees the machine's.
   */
  firstSuspendedUs(): number {
    return Math.max(0, this.measure() ?? 0)
  }
}

/** The clocks of this machine. Throws `UnsupportedError` where this runtime cannot read them. */
export function machineSources(): MachineSources {
  machineMicros()
  return {
    monotonicUs: machineMicros,
    uptimeUs: () => uptime() * 1_000_000,
    wallMs: wallClockMs,
    boot: bootId(),
  }
}

let known: string | undefined

function bootId(): string {
  known ??= readBootId()
  return known
}

function readBootId(): string {
  try {
    if (process.platform === 'linux') {
      return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    }
    if (process.platform === 'darwin') {
      const asked = ['-n', 'kern.bootsessionuuid']
      return execFileSync('/usr/sbin/sysctl', asked, { encoding: 'utf8', timeout: 2000 }).trim()
    }
  } catch {
    // Then a new boot shows by a monotonic clock that went back.
  }
  return ''
}
