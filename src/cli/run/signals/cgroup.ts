import { readFileSync } from 'node:fs'

/**
 * Whether a signal to every process in our cgroup also reaches `pid`. The command may have been
 * moved to another cgroup, for example by `systemd-run --scope` or a login.
 */
export function sharesCgroup(pid: number): boolean {
  if (process.platform !== 'linux') return true
  try {
    const [ours, theirs] = ['self', pid].map((id) => readFileSync(`/proc/${id}/cgroup`, 'utf8'))
    return isWithin(theirs ?? '', ours ?? '')
  } catch {
    return true
  }
}

/** Compares two `/proc/<pid>/cgroup` files: is each `inner` cgroup at or below the `outer` one? */
export function isWithin(inner: string, outer: string): boolean {
  const lines = inner.split('\n')
  return outer.split('\n').every((line, index) => {
    const other = lines[index] ?? ''
    return other === line || other.startsWith(line.endsWith('/') ? line : `${line}/`)
  })
}
