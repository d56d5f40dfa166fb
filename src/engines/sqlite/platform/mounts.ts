import { execFileSync } from 'node:child_process'
import { readFileSync, realpathSync, statfsSync } from 'node:fs'

/** Magic numbers of statfs(2) on Linux. */
const NETWORK_MAGIC: Readonly<Record<number, string>> = {
  0x6969: 'nfs',
  0x517b: 'smb',
  0xfe534d42: 'smb2',
  0xff534d42: 'cifs',
  0x01021997: '9p',
  0x5346414f: 'afs',
  0x73757245: 'coda',
  0x00c36400: 'ceph',
  0x0bd00bd0: 'lustre',
  0x47504653: 'gpfs',
  0x01161970: 'gfs2',
  0x7461636f: 'ocfs2',
  0x19830326: 'beegfs',
  0x20030528: 'orangefs',
}

/**
 * File systems that several machines share, or a virtual machine with its host: the last four of
 * the first line are those of containers on a desktop.
 */
const SHARED_TYPES: ReadonlySet<string> = new Set(
  (
    'virtiofs fakeowner osxfs grpcfuse ' +
    'nfs nfs4 cifs smb smb2 smb3 smbfs 9p afs coda ceph lustre gpfs gfs2 ocfs2 beegfs orangefs ' +
    'pvfs2 afpfs webdav ftp vboxsf vmhgfs prl_fs'
  ).split(' '),
)

/** The same for those that run as a process (FUSE), mounted buckets among them. */
const SHARED_FUSE_TYPES: ReadonlySet<string> = new Set(
  (
    'sshfs rclone s3fs gcsfuse glusterfs ceph ceph-fuse davfs davfs2 curlftpfs smbnetfs ' +
    'vmhgfs-fuse osxfs grpcfuse juicefs mfs moosefs lizardfs saunafs seaweedfs beegfs orangefs ' +
    'mount-s3 mountpoint-s3 geesefs goofys blobfuse blobfuse2 ossfs ossfs2 cosfs obsfs'
  ).split(' '),
)

interface Mount {
  readonly point: string
  readonly type: string
  /** Which part of which device it shows; `undefined` where the system does not say. */
  readonly origin: string | undefined
  /**
   * Whether the system calls it a file system of this machine; `undefined` where it says nothing.
   */
  readonly local: boolean | undefined
}

/** The type of the shared file system a folder is on; `undefined` when it is on none. */
export function networkType(
  folder: string,
  mounts: string = readMounts(),
  magic: number | undefined = statfsMagic(folder),
  platform: string = process.platform,
): string | undefined {
  if (platform === 'win32') return isRemoteOnWindows(folder) ? 'network drive' : undefined
  if (platform === 'linux') {
    const byMagic = magic === undefined ? undefined : NETWORK_MAGIC[magic]
    if (byMagic !== undefined) return byMagic
  }
  const mount = mountOf(folder, mounts)
  if (mount === undefined) return undefined
  const { type, local } = mount
  const isShared =
    SHARED_TYPES.has(type) ||
    SHARED_FUSE_TYPES.has(type.replace(/^fuse\./, '')) ||
    (local === false && !isFuse(type))
  return isShared ? type : undefined
}

/** The type of the file system that a folder is on, where the system tells. */
export function mountType(folder: string, mounts: string = readMounts()): string | undefined {
  return mountOf(folder, mounts)?.type
}

/** Whether a process of the user's may stand behind a type, so that nobody knows what it does. */
export function isFuse(type: string): boolean {
  return /^(fuse|macfuse|osxfuse|fusefs)/.test(type)
}

/** Whether something is mounted at this very path. */
export function isMountPoint(path: string, mounts: string = readMounts()): boolean {
  return parse(mounts).some(({ point }) => point === path)
}

/** The last mount with the longest mount point above the folder is the one that counts. */
export function mountOf(folder: string, mounts: string = readMounts()): Mount | undefined {
  let best: Mount | undefined
  for (const mount of parse(mounts)) {
    const { point } = mount
    const above = point === '/' || folder === point || folder.startsWith(`${point}/`)
    if (above && point.length >= (best?.point.length ?? 0)) best = mount
  }
  return best
}

/** Lines of Linux's mountinfo, or of `mount` on macOS and BSD. */
function parse(mounts: string): Mount[] {
  return mounts.split('\n').flatMap((line): Mount[] => {
    const [before = '', after] = line.split(' - ')
    const [, , device, part, point] = before.split(' ')
    if (after !== undefined && point !== undefined) {
      const octal = /\\(\d{3})/g
      const character = (_: string, code: string) => String.fromCharCode(Number.parseInt(code, 8))
      const type = after.split(' ')[0] ?? ''
      const origin = `${device} ${part}`
      return [{ point: point.replace(octal, character), type, origin, local: undefined }]
    }
    const mounted = /^.+? on (\/.*) \(([^,)]+)(.*)\)$/.exec(line)
    if (mounted === null) return []
    const [, where = '', type = '', flags = ''] = mounted
    return [{ point: where, type, origin: undefined, local: /, local\b/.test(flags) }]
  })
}

/** The mounts that this process sees, as the system lists them; `''` where it does not. */
export function readMounts(): string {
  try {
    if (process.platform === 'linux') return readFileSync('/proc/self/mountinfo', 'utf8')
    if (process.platform === 'win32') return ''
    return execFileSync('/sbin/mount', { encoding: 'utf8', timeout: 2000 })
  } catch {
    return ''
  }
}

/** A letter may stand for a folder of another machine. */
function isRemoteOnWindows(folder: string): boolean {
  try {
    return folder.startsWith('\\\\') || realpathSync.native(folder).startsWith('\\\\')
  } catch {
    // Some disks in memory have no other name.
    return false
  }
}

function statfsMagic(folder: string): number | undefined {
  try {
    // Some systems give the number with a sign.
    return statfsSync(folder).type >>> 0
  } catch {
    return undefined
  }
}
