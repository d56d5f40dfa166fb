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
 * File systems shared between machines, or between a VM and its host. The first four are used by
 * desktop container runtimes.
 */
const SHARED_TYPES: ReadonlySet<string> = new Set(
  (
    'virtiofs fakeowner osxfs grpcfuse ' +
    'nfs nfs4 cifs smb smb2 smb3 smbfs 9p afs coda ceph lustre gpfs gfs2 ocfs2 beegfs orangefs ' +
    'pvfs2 afpfs webdav ftp vboxsf vmhgfs prl_fs'
  ).split(' '),
)

/** Shared FUSE file systems, including object storage mounts. */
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
  /** The IDs of this mount and of the one that it is mounted on. Linux only. */
  readonly id?: string | undefined
  readonly parentId?: string | undefined
  /** The `local` mount flag. macOS and BSD only. */
  readonly local?: boolean
}

/** The type of the shared file system that a folder is on, or `undefined` if it is local. */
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

export function mountType(folder: string, mounts: string = readMounts()): string | undefined {
  return mountOf(folder, mounts)?.type
}

/** Whether the file system runs in user space, where file locking may not be implemented. */
export function isFuse(type: string): boolean {
  return /^(fuse|macfuse|osxfuse|fusefs)/.test(type)
}

export function isMountPoint(path: string, mounts: string = readMounts()): boolean {
  return parseMounts(mounts).some(({ point }) => point === path)
}

/** The mount that contains a folder. The longest visible mount point wins, then the latest mount. */
export function mountOf(folder: string, mounts: string = readMounts()): Mount | undefined {
  const above = parseMounts(mounts).filter(
    ({ point }) => point === '/' || folder === point || folder.startsWith(`${point}/`),
  )
  let best: Mount | undefined
  for (const mount of withoutHidden(above)) {
    if (mount.point.length >= (best?.point.length ?? 0)) best = mount
  }
  return best
}

/**
 * Of the mounts above one folder, omits those that a later mount on a parent folder hides. Mounting
 * over `/` hides nothing, because a process keeps its root.
 */
function withoutHidden(above: readonly Mount[]): Mount[] {
  const hiddenIds = new Set<string | undefined>()
  return above.filter(({ id, parentId, point }, index) => {
    if (id === undefined) return true
    const hides = (later: Mount): boolean =>
      later.parentId === parentId && later.point !== '/' && later.point.length < point.length
    const isHidden = hiddenIds.has(parentId) || above.slice(index + 1).some(hides)
    if (isHidden) hiddenIds.add(id)
    return !isHidden
  })
}

/** Parses Linux's mountinfo, or the output of `mount` on macOS and BSD. */
function parseMounts(mounts: string): Mount[] {
  return mounts.split('\n').flatMap((line) => parseLinuxMount(line) ?? parseBsdMount(line) ?? [])
}

/** See proc_pid_mountinfo(5). Paths escape a space, tab, newline or backslash in octal. */
function parseLinuxMount(line: string): Mount | undefined {
  const match = /^(\d+) (\d+) [^ ]+ [^ ]+ ([^ ]+) .*? - ([^ ]*)/.exec(line)
  if (match === null) return undefined
  const [, id, parentId, escaped = '', type = ''] = match
  const decode = (_: string, code: string): string => String.fromCharCode(Number.parseInt(code, 8))
  return { point: escaped.replace(/\\(\d{3})/g, decode), type, id, parentId }
}

/** `<source> on <point> (<type>, <flags>)`, in which nothing is escaped. */
function parseBsdMount(line: string): Mount | undefined {
  const match = /^.+? on (\/.*) \(([^,)]+)(.*)\)$/s.exec(line)
  if (match === null) return undefined
  const [, point = '', type = '', flags = ''] = match
  return { point, type, local: /, local\b/.test(flags) }
}

/** This process's raw mount table, or `''` if it is unavailable. */
function readMounts(): string {
  try {
    if (process.platform === 'linux') return readFileSync('/proc/self/mountinfo', 'utf8')
    if (process.platform === 'win32') return ''
    return execFileSync('/sbin/mount', { encoding: 'utf8', timeout: 2000 })
  } catch {
    return ''
  }
}

/** Detects UNC paths and mapped network drives. */
function isRemoteOnWindows(folder: string): boolean {
  try {
    return folder.startsWith('\\\\') || realpathSync.native(folder).startsWith('\\\\')
  } catch {
    // `realpath` fails on some RAM disks.
    return false
  }
}

function statfsMagic(folder: string): number | undefined {
  try {
    // Some platforms return a signed value.
    return statfsSync(folder).type >>> 0
  } catch {
    return undefined
  }
}
