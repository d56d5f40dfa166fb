import { describe, expect, it } from 'vitest'
import { type ContainerHints, isInContainerOnly } from './container.ts'

const mounts = (root: string, origin = '0:30 /'): string =>
  [
    `22 1 ${origin} / rw,relatime - ${root} ${root} rw`,
    '23 22 254:1 /volumes/state /var/state rw - ext4 /dev/vda1 rw',
  ].join('\n')

const own = 'pid:[4026532281]'
const first = 'pid:[4026531836]'

/** A container has a pid namespace of its own, whose first process sees what all of it see. */
const hints = (root: string, more: Partial<ContainerHints> = {}): ContainerHints => ({
  mounts: mounts(root),
  initMounts: mounts(root),
  pidNamespace: own,
  env: {},
  exists: () => false,
  ...more,
})

const has = (file: string) => ({ exists: (path: string) => path === file })

describe('a folder in a container', () => {
  it.each([
    ['of Docker', hints('overlay')],
    ['of rootless Podman', hints('fuse.fuse-overlayfs')],
    ['on another storage', hints('btrfs', has('/.dockerenv'))],
    ['of Podman on plain folders', hints('ext4', has('/run/.containerenv'))],
    ['of Kubernetes', hints('zfs', { env: { KUBERNETES_SERVICE_HOST: '10.0.0.1' } })],
    [
      'that sees all processes of its host',
      hints('overlay', { pidNamespace: first, initMounts: mounts('ext4', '254:0 /') }),
    ],
    [
      'that sees them, on plain folders of the same disk',
      hints('ext4', {
        ...has('/.dockerenv'),
        pidNamespace: first,
        mounts: mounts('ext4', '254:0 /var/lib/docker/vfs/dir/1'),
        initMounts: mounts('ext4', '254:0 /'),
      }),
    ],
    [
      'that is a machine of Cloud Run',
      hints('ext4', { pidNamespace: first, env: { K_SERVICE: 'web' } }),
    ],
    ['where /proc tells nothing', hints('overlay', { pidNamespace: '', initMounts: '' })],
  ])('%s is seen by nobody else', (_, seen) => {
    expect(isInContainerOnly('/root/.local/state', seen)).toBe(true)
    expect(isInContainerOnly('/var/state/holdfast', seen)).toBe(false)
  })
})

describe('a folder of a machine', () => {
  it.each([
    ['as most are', hints('ext4', { pidNamespace: first })],
    [
      'made from the image of a container',
      hints('ext4', { pidNamespace: first, ...has('/.dockerenv') }),
    ],
    ['that runs from a medium, with layers', hints('overlay', { pidNamespace: first })],
    ['within a pid namespace alone', hints('ext4')],
    ['that is no Linux', hints('', { mounts: '/dev/disk1 on / (apfs, local)', initMounts: '' })],
  ])('%s is seen by all its processes', (_, seen) => {
    expect(isInContainerOnly('/root/.local/state', seen)).toBe(false)
  })
})
