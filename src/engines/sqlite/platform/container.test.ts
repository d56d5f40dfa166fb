import { describe, expect, it } from 'vitest'
import { isInContainerOnly, type Signs } from './container.ts'

const mounts = (root: string, origin = '0:30 /'): string =>
  [
    `22 1 ${origin} / rw,relatime - ${root} ${root} rw`,
    '23 22 254:1 /volumes/state /var/state rw - ext4 /dev/vda1 rw',
  ].join('\n')

const own = 'pid:[4026532281]'
const first = 'pid:[4026531836]'

/** A container has a pid namespace of its own, whose first process sees what all of it see. */
const signs = (root: string, more: Partial<Signs> = {}): Signs => ({
  mounts: mounts(root),
  firstMounts: mounts(root),
  pids: own,
  env: {},
  exists: () => false,
  ...more,
})

const has = (file: string) => ({ exists: (path: string) => path === file })

describe('a folder in a container', () => {
  it.each([
    ['of Docker', signs('overlay')],
    ['of rootless Podman', signs('fuse.fuse-overlayfs')],
    ['on another storage', signs('btrfs', has('/.dockerenv'))],
    ['of Podman on plain folders', signs('ext4', has('/run/.containerenv'))],
    ['of Kubernetes', signs('zfs', { env: { KUBERNETES_SERVICE_HOST: '10.0.0.1' } })],
    [
      'that sees all processes of its host',
      signs('overlay', { pids: first, firstMounts: mounts('ext4', '254:0 /') }),
    ],
    [
      'that sees them, on plain folders of the same disk',
      signs('ext4', {
        ...has('/.dockerenv'),
        pids: first,
        mounts: mounts('ext4', '254:0 /var/lib/docker/vfs/dir/1'),
        firstMounts: mounts('ext4', '254:0 /'),
      }),
    ],
    ['that is a machine of Cloud Run', signs('ext4', { pids: first, env: { K_SERVICE: 'web' } })],
    ['where /proc tells nothing', signs('overlay', { pids: '', firstMounts: '' })],
  ])('%s is seen by nobody else', (_, seen) => {
    expect(isInContainerOnly('/root/.local/state', seen)).toBe(true)
    expect(isInContainerOnly('/var/state/holdfast', seen)).toBe(false)
  })
})

describe('a folder of a machine', () => {
  it.each([
    ['as most are', signs('ext4', { pids: first })],
    ['made from the image of a container', signs('ext4', { pids: first, ...has('/.dockerenv') })],
    ['that runs from a medium, with layers', signs('overlay', { pids: first })],
    ['within a pid namespace alone', signs('ext4')],
    ['that is no Linux', signs('', { mounts: '/dev/disk1 on / (apfs, local)', firstMounts: '' })],
  ])('%s is seen by all its processes', (_, seen) => {
    expect(isInContainerOnly('/root/.local/state', seen)).toBe(false)
  })
})
