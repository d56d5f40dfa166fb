import { spawnSync } from 'node:child_process'
import { closeSync, mkdirSync, openSync, rmSync, truncateSync, writeSync } from 'node:fs'
import { join } from 'node:path'

export type DiskKind = 'tmpfs' | 'ext4'

/** A separate file system that is small enough to fill. */
export interface SmallDisk extends Disposable {
  readonly folder: string
  /** Uses up all free space. */
  fill(): void
  free(): void
}

const SIZE = '12M'
const BYTES = 12 * 1024 * 1024

/** Mounts a small disk in the folder. Returns `undefined` without the privileges. */
export function smallDisk(folder: string, kind: DiskKind): SmallDisk | undefined {
  const point = join(folder, 'disk')
  mkdirSync(point)
  if (!mount(folder, point, kind)) return undefined
  const filler = join(point, 'filler')
  return {
    folder: point,
    fill() {
      const file = openSync(filler, 'w')
      // Halve the size each time, because a write that only partly fits fails entirely.
      for (let bytes = 1024 * 1024; bytes >= 512; bytes /= 2) {
        try {
          for (;;) writeSync(file, Buffer.alloc(bytes))
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
        }
      }
      closeSync(file)
    },
    free: () => rmSync(filler, { force: true }),
    [Symbol.dispose]: () => void spawnSync('umount', ['-l', point]),
  }
}

function mount(folder: string, point: string, kind: DiskKind): boolean {
  if (kind === 'tmpfs') return succeeds('mount', '-t', 'tmpfs', '-o', `size=${SIZE}`, 'none', point)
  const image = join(folder, 'image')
  closeSync(openSync(image, 'w'))
  truncateSync(image, BYTES)
  // Reserve no blocks for root, which runs this test. Use the usual block size: with smaller
  // blocks, a full disk crashes the processes that use the file (see `small-blocks`).
  return (
    succeeds('mkfs.ext4', '-q', '-m', '0', '-b', '4096', image) &&
    succeeds('mount', '-o', 'loop', image, point)
  )
}

function succeeds(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0
}
