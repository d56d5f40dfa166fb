import { lstatSync, readdirSync } from 'node:fs'
import { readProcLink } from '../../../system/proc.ts'

/**
 * The descriptors above 2 that this process inherited, such as `3>log` or make's jobserver pipe.
 * Call it before opening any file. Returns none on systems other than Linux.
 */
export function inheritedDescriptors(): number[] {
  if (process.platform !== 'linux') return []
  try {
    const descriptors = readdirSync('/proc/self/fd').map(Number)
    const targets = new Map(descriptors.map((fd) => [fd, readProcLink(`self/fd/${fd}`)]))
    return descriptors.filter((fd) => fd > 2 && isInherited(fd, targets)).sort((a, b) => a - b)
  } catch {
    return []
  }
}

/** The descriptor of the directory listing has no target, because it is already closed. */
type Targets = ReadonlyMap<number, string | undefined>

/** Excludes the descriptors that Node opens for itself. */
function isInherited(fd: number, targets: Targets): boolean {
  const target = targets.get(fd)
  if (target === undefined || target.startsWith('anon_inode:')) return false
  if (/^\/proc\/\d+\/fd$/.test(target)) return false
  // Node's internal pipes have both ends in this process. An inherited pipe may too, but then the
  // parent also has it open.
  return !target.startsWith('pipe:') || !hasBothEnds(target, targets) || isOpenInParent(fd, target)
}

function hasBothEnds(pipe: string, targets: Targets): boolean {
  const ends = [...targets.keys()].filter((fd) => targets.get(fd) === pipe)
  return ends.length > 1 && new Set(ends.map(accessMode)).size > 1
}

/** The permissions of the symlink show whether the descriptor is open for reading or writing. */
function accessMode(fd: number): number {
  return lstatSync(`/proc/self/fd/${fd}`).mode
}

function isOpenInParent(fd: number, target: string): boolean {
  return readProcLink(`${process.ppid}/fd/${fd}`) === target
}

/** The `stdio` option for `spawn` that passes each descriptor under its current number. */
export function stdioOption(descriptors: readonly number[]): ('inherit' | 'ignore' | number)[] {
  const last = Math.max(2, ...descriptors)
  return Array.from({ length: last + 1 }, (_, fd) => {
    return fd <= 2 ? 'inherit' : descriptors.includes(fd) ? fd : 'ignore'
  })
}
