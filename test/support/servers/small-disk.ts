import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'

/** Mounts a file system of this size in the folder. Tests that call it need the tag `root`. */
export function mountSmall(folder: string, kib: number): Disposable {
  mkdirSync(folder, { recursive: true })
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${kib}k`, 'tmpfs', folder])
  return { [Symbol.dispose]: () => spawnSync('umount', ['-l', folder]) }
}
