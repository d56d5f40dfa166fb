import { expect, it } from 'vitest'
import { type Draw, forEachCase } from '../../../../test/support/generated-cases.ts'
import { isMountPoint, mountOf, networkType } from './mounts.ts'

const PIECES = [
  'a',
  'b',
  ' ',
  ' - ',
  ' on ',
  ' (1)',
  ', local',
  '\\',
  '\\040',
  '\t',
  '\r',
  'é\u2028',
]
const TYPES = { ext4: false, tmpfs: false, nfs: true, smbfs: true, virtiofs: true }

interface Mounted {
  readonly id: number
  readonly parent: number
  readonly point: string
  readonly type: keyof typeof TYPES
}

/** Paths of up to three levels from a few names, so that they often contain each other. */
function pathGenerator(draw: Draw, pieces: readonly string[]): () => string {
  const names = [1, 2].map(() => `v${draw.text(pieces, 4)}`)
  return () => Array.from({ length: 1 + draw.below(3) }, () => `/${draw.pick(names)}`).join('')
}

/** A new mount hides everything below its point, so the last one above a folder contains it. */
function visibleMount(mounts: readonly Mounted[], folder: string): Mounted {
  const isAbove = ({ point }: Mounted): boolean =>
    point === '/' || `${folder}/`.startsWith(`${point}/`)
  return mounts.findLast(isAbove) as Mounted
}

function mountAll(draw: Draw, points: readonly string[]): Mounted[] {
  const mounts: Mounted[] = [{ id: 20, parent: 1, point: '/', type: 'ext4' }]
  for (const point of points) {
    const type = draw.pick(Object.keys(TYPES)) as Mounted['type']
    mounts.push({ id: 20 + mounts.length, parent: visibleMount(mounts, point).id, point, type })
  }
  return mounts
}

/** See proc_pid_mountinfo(5). */
function mountInfoLine(draw: Draw, { id, parent, point, type }: Mounted): string {
  const toOctal = (unit: string): string => `\\${unit.charCodeAt(0).toString(8).padStart(3, '0')}`
  const escaped = (path: string): string => path.replace(/[ \t\n\\]/g, toOctal)
  const root = escaped(`/${draw.text(PIECES, 2)}`)
  const tags = draw.pick(['', ' shared:3', ' shared:3 master:1'])
  const source = escaped(draw.pick(['', '-', '/dev/vda', 'nas:/my share - 2']))
  return `${id} ${parent} 0:${id} ${root} ${escaped(point)} rw${tags} - ${type} ${source} rw`
}

function macosLine(draw: Draw, { point, type }: Mounted): string {
  const source = draw.pick(['/dev/disk3s1', 'map auto_home', '//ada@nas/My%20Share', 'nas:/a - b'])
  const flags = TYPES[type] ? 'nodev, mounted by ada' : 'local, journaled'
  return `${source} on ${point} (${type}, ${flags})`
}

function expectFound(mounts: Mounted[], table: string, folder: string, platform: string): void {
  const { point, type } = visibleMount(mounts, folder)
  const context = JSON.stringify({ folder, table })
  expect(mountOf(folder, table), context).toMatchObject({ point, type })
  expect(networkType(folder, table, 0, platform), context).toBe(TYPES[type] ? type : undefined)
  expect(isMountPoint(point, table), context).toBe(true)
}

it('finds the file system of a folder in any mount table of Linux', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const path = pathGenerator(draw, [...PIECES, '\n'])
    const mounts = mountAll(draw, draw.list(6, path))
    const table = mounts.map((mount) => `${mountInfoLine(draw, mount)}\n`).join('')
    expectFound(mounts, table, path(), 'linux')
  })
})

it('finds the file system of a folder in any output of mount on macOS', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const path = pathGenerator(draw, PIECES)
    // This table does not show which mounts are hidden, so parents are mounted first.
    const mounts = mountAll(draw, draw.list(6, path).sort())
    const table = mounts.map((mount) => `${macosLine(draw, mount)}\n`).join('')
    expectFound(mounts, table, path(), 'darwin')
  })
})

it('ignores a line that is cut short', () => {
  forEachCase(import.meta.url, 500, (draw) => {
    const [root, other] = mountAll(draw, ['/other']) as [Mounted, Mounted]
    const format = draw.pick([mountInfoLine, macosLine])
    const line = format(draw, other)
    const table = `${format(draw, root)}\n${line.slice(0, draw.below(line.length))}`
    expect(mountOf('/data', table)).toMatchObject({ point: '/', type: 'ext4' })
  })
})
