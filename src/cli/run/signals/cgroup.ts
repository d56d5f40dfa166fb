import { readFileSync } from 'node:fs'

/**
 * Whether who signals the control group of this process signals that one too. A command may have
 * been moved out, as by `systemd-run --scope` or a login: then nobody but holdfast tells it.
 */
export function isStruckWithUs(pid: number): boolean {
  if (process.platform !== 'linux') return true
  try {
    const [ours, theirs] = ['self', pid].map((one) => readFileSync(`/proc/${one}/cgroup`, 'utf8'))
    return isWithin(theirs ?? '', ours ?? '')
  } catch {
    return true
  }
}

/** Whether a process is in the control groups of another or below them, by their files in /proc. */
export function isWithin(inner: string, outer: string): boolean {
  const lines = inner.split('\n')
  return outer.split('\n').every((line, at) => {
    const other = lines[at] ?? ''
    return other === line || other.startsWith(line.endsWith('/') ? line : `${line}/`)
  })
}
