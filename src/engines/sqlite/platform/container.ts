import { existsSync, readFileSync, readlinkSync } from 'node:fs'
import { mountOf, readMounts } from './mounts.ts'

/** Set up by container runtimes and hosting platforms. */
const MARKER_FILES = ['/.dockerenv', '/run/.containerenv']
const MARKER_VARIABLES = ['KUBERNETES_SERVICE_HOST', 'ECS_CONTAINER_METADATA_URI_V4', 'K_SERVICE']

const OVERLAY_TYPES = /^(overlay|fuse\.fuse-overlayfs|aufs)$/

/** Linux reserves this inode number for the initial PID namespace. */
const ROOT_PID_NAMESPACE = 'pid:[4026531836]'

/** The evidence that distinguishes a container from its host. */
export interface ContainerHints {
  /** The mount tables of this process and of PID 1. */
  readonly mounts: string
  readonly initMounts: string
  readonly pidNamespace: string
  readonly env: Readonly<Record<string, string | undefined>>
  readonly exists: (path: string) => boolean
}

/** Whether a folder is on a container's root file system, which other containers cannot see. */
export function isInContainerOnly(folder: string, hints: ContainerHints = readHints()): boolean {
  const { mounts, env, exists } = hints
  const mount = mountOf(folder, mounts)
  if (mount?.point !== '/') return false
  if (MARKER_VARIABLES.some((name) => env[name] !== undefined)) return true
  if (isHost(hints)) return false
  return OVERLAY_TYPES.test(mount.type) || MARKER_FILES.some((path) => exists(path))
}

/**
 * Recognises hosts that resemble containers: a VM built from a container image has the marker
 * files, and a live system has an overlay root.
 */
function isHost({ mounts, initMounts, pidNamespace }: ContainerHints): boolean {
  if (pidNamespace !== ROOT_PID_NAMESPACE) return false
  // `docker run --pid=host` shares the PID namespace, but not the root file system.
  const origin = mountOf('/', mounts)?.origin
  return origin !== undefined && origin === mountOf('/', initMounts)?.origin
}

function readHints(): ContainerHints {
  const tryRead = (read: () => string): string => {
    try {
      return read()
    } catch {
      return ''
    }
  }
  return {
    mounts: readMounts(),
    initMounts: tryRead(() => readFileSync('/proc/1/mountinfo', 'utf8')),
    pidNamespace: tryRead(() => readlinkSync('/proc/self/ns/pid')),
    env: process.env,
    exists: existsSync,
  }
}
