import { describe, expect, it } from 'vitest'
import { networkType } from './mounts.ts'

const LINUX = [
  '22 1 254:0 / / rw,relatime - ext4 /dev/vda rw',
  '23 22 0:20 / /proc rw - proc proc rw',
  '40 22 0:50 / /home rw,nosuid shared:3 - nfs4 server:/home rw',
  '41 40 0:51 / /home/local rw - xfs /dev/vdb rw',
  '42 22 0:52 / /mnt/my\\040share rw - cifs //server/share rw',
  '43 22 0:53 / /mnt/ssh rw - fuse.sshfs me@there: rw',
  '44 22 0:54 / /mnt/pool rw - fuse.mergerfs pool rw',
  '45 22 0:55 /data /data rw - fakeowner /run/host_mark/Users rw',
  '46 22 0:56 / /scratch rw - beegfs beegfs_nodev rw',
  '47 22 0:57 / /cluster rw - pvfs2 tcp://there:3334/orangefs rw',
  '48 22 0:58 / /bucket rw - fuse.mount-s3 mountpoint-s3 rw',
  '49 22 0:59 / /blobs rw - fuse.blobfuse2 blobfuse2 rw',
].join('\n')

const MACOS = [
  '/dev/disk3s1s1 on / (apfs, sealed, local, read-only, journaled)',
  'devfs on /dev (devfs, local, nobrowse)',
  '/dev/disk3s5 on /System/Volumes/Data (apfs, local, journaled, nobrowse, protect)',
  '//ada@nas._smb._tcp.local/home on /Volumes/home (1) (smbfs, nodev, nosuid, mounted by ada)',
  'afp_0TQDqy on /Volumes/old (afpfs, nodev, nosuid, mounted by ada)',
  'nas:/export on /Users/ada/export (nfs, nodev, nosuid, mounted by ada)',
  'drive on /Volumes/drive (drivefs, nodev, nosuid, mounted by ada)',
  'vault@macfuse0 on /Volumes/vault (macfuse, nodev, nosuid, synchronous, mounted by ada)',
  '/dev/disk5s1 on /Volumes/local (apfs, local, nodev, nosuid, journaled, noowners)',
].join('\n')

describe('a network file system', () => {
  it.each([
    ['/home/me/state', 'nfs4'],
    ['/home', 'nfs4'],
    ['/home/local/me', undefined],
    ['/homes', undefined],
    ['/mnt/my share/locks', 'cifs'],
    ['/mnt/ssh', 'fuse.sshfs'],
    ['/mnt/pool', undefined],
    ['/data/locks', 'fakeowner'],
    ['/scratch', 'beegfs'],
    ['/cluster/me', 'pvfs2'],
    ['/bucket', 'fuse.mount-s3'],
    ['/blobs', 'fuse.blobfuse2'],
    ['/var/lib', undefined],
  ])('is detected on Linux for %s: %s', (folder, type) => {
    expect(networkType(folder, LINUX, 0xef53, 'linux')).toBe(type)
  })

  it.each([
    ['/Users/ada/Library', undefined],
    ['/Users/ada/export/locks', 'nfs'],
    ['/Volumes/home (1)/state', 'smbfs'],
    ['/Volumes/old', 'afpfs'],
    // An unknown type that is not marked as local.
    ['/Volumes/drive', 'drivefs'],
    ['/Volumes/vault', undefined],
    ['/Volumes/local', undefined],
  ])('is detected on macOS for %s: %s', (folder, type) => {
    expect(networkType(folder, MACOS, 0x1a, 'darwin')).toBe(type)
  })

  it('is detected on Windows by its UNC path', () => {
    expect(networkType('\\\\server\\share', '', undefined, 'win32')).toBe('network drive')
    expect(networkType('/tmp', '', undefined, 'win32')).toBeUndefined()
  })

  it.each([
    [0x6969, 'nfs'],
    [0xff534d42, 'cifs'],
    [0x01021997, '9p'],
    [0x19830326, 'beegfs'],
    [0x01021994, undefined],
  ])('is detected by its magic number %i', (magic, type) => {
    expect(networkType('/anywhere', '', magic, 'linux')).toBe(type)
  })

  it('is not reported for the real /tmp', () => {
    expect(networkType('/tmp')).toBeUndefined()
  })
})
