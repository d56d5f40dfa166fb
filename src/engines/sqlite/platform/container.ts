import { existsSync, readFileSync, readlinkSync } from 'node:fs'
import { mountOf, readMounts } from './mounts.ts'

/** Files that engines put into their containers, and variables of platforms that run them. */
const FILES = ['/.dockerenv', '/run/.containerenv']
const VARIABLES = ['KUBERNETES_SERVICE_HOST', 'ECS_CONTAINER_METADATA_URI_V4', 'K_SERVICE']

const LAYERED = /^(overlay|fuse\.fuse-overlayfs|aufs)$/

/** Every kernel gives its first pid namespace this number, and no other. */
const FIRST_PIDS = 'pid:[4026531836]'

/** What tells a container from a machine. */
export interface Signs {
  /** The mounts that this process sees, and those that the first process sees. */
  readonly mounts: string
  readonly firstMounts: string
  /** The pid namespace of this process. */
  readonly pids: string
  readonly env: Readonly<Record<string, string | undefined>>
  readonly exists: (path: string) => boolean
}

/**
 * Whether a folder belongs to the container that this process runs in, so that no other container
 * sees it: neither on a volume nor mounted from outside.
 */
export function isInContainerOnly(folder: string, signs: Signs = readSigns()): boolean {
  const { mounts, env, exists } = signs
  const mount = mountOf(folder, mounts)
  if (mount?.point !== '/') return false
  if (VARIABLES.some((name) => env[name] !== undefined)) return true
  if (isMachine(signs)) return false
  return LAYERED.test(mount.type) || FILES.some((path) => exists(path))
}

/**
 * Whether this process sees the machine as its first process does. A virtual machine that was made
 * from the image of a container has the files of one, and a live system has layers.
 */
function isMachine({ mounts, firstMounts, pids }: Signs): boolean {
  if (pids !== FIRST_PIDS) return false
  // A container may be let into the first namespace (docker run --pid=host), with files of its own.
  const origin = mountOf('/', mounts)?.origin
  return origin !== undefined && origin === mountOf('/', firstMounts)?.origin
}

function readSigns(): Signs {
  const read = (ask: () => string): string => {
    try {
      return ask()
    } catch {
      return ''
    }
  }
  return {
    mounts: readMounts(),
    firstMounts: read(() => readFileSync('/proc/1/mountinfo', 'utf8')),
    pids: read(() => readlinkSync('/proc/self/ns/pid')),
    env: process.env,
    exists: existsSync,
  }
}
