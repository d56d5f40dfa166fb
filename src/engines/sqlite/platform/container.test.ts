import { describe, expect, it } from 'vitest'
import { type ContainerHints, isInContainerOnly } from './container.ts'

const mounts = (root: string, origin = '0:30 /'): string =>
  [
    `22 1 ${origin} / rw,relatime - ${root} ${root} rw`,
    '23 22 254:1 /volumes/state /var/state rw - ext4 /dev/vda1 rw',
  ].join('\n')

const containerNamespace = 'pid:[4026532281]'
const hostNamespace = 'pid:[4026531836]'

/** A container has its own PID namespace, and its init process sees the same mounts. */
const hints = (root: string, more: Partial<ContainerHints> = {}): ContainerHints => ({
  mounts: mounts(root),
  initMounts: mounts(root),
  pidNamespace: containerNamespace,
  env: {},
  exists: () => false,
  ...more,
})

const has = (file: string) => ({ exists: (path: string) => path === file })

describe('a folder in a container', () => {
  it.each([
    ['Docker', hints('overlay')],
    ['rootless Podman', hints('fuse.fuse-overlayfs')],
    ['Docker on btrfs', hints('btrfs', has('/.dockerenv'))],
    ['Podman with the vfs driver', hints('ext4', has('/run/.containerenv'))],
    ['Kubernetes', hints('zfs', { env: { KUBERNETES_SERVICE_HOST: '10.0.0.1' } })],
    [
      'host PID namespace',
      hints('overlay', { pidNamespace: hostNamespace, initMounts: mounts('ext4', '254:0 /') }),
    ],
    [
      'host PID namespace with the vfs driver',
      hints('ext4', {
        ...has('/.dockerenv'),
        pidNamespace: hostNamespace,
        mounts: mounts('ext4', '254:0 /var/lib/docker/vfs/dir/1'),
        initMounts: mounts('ext4', '254:0 /'),
      }),
    ],
    ['Cloud Run', hints('ext4', { pidNamespace: hostNamespace, env: { K_SERVICE: 'web' } })],
    ['unreadable /proc', hints('overlay', { pidNamespace: '', initMounts: '' })],
  ])('is private to the container unless it is on a volume: %s', (_, seen) => {
    expect(isInContainerOnly('/root/.local/state', seen)).toBe(true)
    expect(isInContainerOnly('/var/state/holdfast', seen)).toBe(false)
  })
})

describe('a folder outside a container', () => {
  it.each([
    ['ordinary host', hints('ext4', { pidNamespace: hostNamespace })],
    [
      'host built from a container image',
      hints('ext4', { pidNamespace: hostNamespace, ...has('/.dockerenv') }),
    ],
    ['live system with an overlay root', hints('overlay', { pidNamespace: hostNamespace })],
    ['PID namespace only', hints('ext4')],
    ['macOS', hints('', { mounts: '/dev/disk1 on / (apfs, local)', initMounts: '' })],
  ])('is shared by all processes: %s', (_, seen) => {
    expect(isInContainerOnly('/root/.local/state', seen)).toBe(false)
  })
})
