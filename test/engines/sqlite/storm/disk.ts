import { spawnSync } from 'node:child_process'
import { closeSync, mkdirSync, openSync, rmSync, truncateSync, writeSync } from 'node:fs'
import { join } from 'node:path'

export type DiskKind = 'tmpfs' | 'ext4'

/** A file system of its own, so small that it can be filled. */
export interface SmallDisk extends Disposable {
  readonly folder: string
  /** Leaves no room for anything. */
  fill(): void
  free(): void
}

const SIZE = '12M'
const BYTES = 12 * 1024 * 1024

/** Mounts one in the folder; `undefined` where this user may not. */
export function smallDisk(folder: string, kind: DiskKind): SmallDisk | undefined {
  const point = join(folder, 'disk')
  mkdirSync(point)
  if (!mount(folder, point, kind)) return undefined
  const filler = join(point, 'filler')
  return {
    folder: point,
    fill() {
      const file = openSync(filler, 'w')
      // Smaller and smaller pieces, since the last one that fits in part fails as a whole.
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
  // Without blocks that only root may use: root is who runs this. With the blocks that all but very
  // small disks have: with smaller ones a full disk kills who uses the file, see `small-blocks`.
  return (
    succeeds('mkfs.ext4', '-q', '-m', '0', '-b', '4096', image) &&
    succeeds('mount', '-o', 'loop', image, point)
  )
}

function succeeds(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0
}
