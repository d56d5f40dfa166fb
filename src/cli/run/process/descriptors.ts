import { lstatSync, readdirSync, readlinkSync } from 'node:fs'

/**
 * Descriptors above 2 that this process was started with, such as that of `3>log` or those of a
 * make's job server. To be asked before anything is opened. Linux only; elsewhere there are none.
 */
export function inherited(): number[] {
  if (process.platform !== 'linux') return []
  try {
    const targets = new Map(readdirSync('/proc/self/fd').map((fd) => [Number(fd), targetOf(fd)]))
    return [...targets.keys()]
      .filter((fd) => fd > 2 && isInherited(fd, targets))
      .sort((a, b) => a - b)
  } catch {
    return []
  }
}

type Targets = ReadonlyMap<number, string | undefined>

/** What a descriptor leads to; `undefined` for that of the listing itself, which is closed. */
function targetOf(fd: string): string | undefined {
  try {
    return readlinkSync(`/proc/self/fd/${fd}`)
  } catch {
    return undefined
  }
}

/** What Node opened for itself is told apart by its kind. */
function isInherited(fd: number, targets: Targets): boolean {
  const target = targets.get(fd)
  if (target === undefined || target.startsWith('anon_inode:')) return false
  if (/^\/proc\/\d+\/fd$/.test(target)) return false
  // Node's own pipes are known to nobody else; one from outside may have both its ends here.
  return !target.startsWith('pipe:') || !hasBothEnds(target, targets) || isOfParent(fd, target)
}

function hasBothEnds(pipe: string, targets: Targets): boolean {
  const ends = [...targets.keys()].filter((fd) => targets.get(fd) === pipe)
  return ends.length > 1 && new Set(ends.map(modeOf)).size > 1
}

/** Whether a descriptor reads or writes: the rights of its link say so. */
function modeOf(fd: number): number {
  return lstatSync(`/proc/self/fd/${fd}`).mode
}

function isOfParent(fd: number, target: string): boolean {
  try {
    return readlinkSync(`/proc/${process.ppid}/fd/${fd}`) === target
  } catch {
    return false
  }
}

/** For `spawn`: all of them under the numbers that they have. */
export function stdioWith(more: readonly number[]): ('inherit' | 'ignore' | number)[] {
  const last = Math.max(2, ...more)
  return Array.from({ length: last + 1 }, (_, fd) => {
    return fd <= 2 ? 'inherit' : more.includes(fd) ? fd : 'ignore'
  })
}
