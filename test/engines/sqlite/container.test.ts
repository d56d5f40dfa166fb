// @module-tag isolated
import { spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '../../support/package/packed.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { scratch } from './support.ts'

/**
 * Builds what a container engine would: an overlay file system in new namespaces. If the tests run
 * in a container, they cannot enter the host's PID namespace, so `PID_NAMESPACE` replaces its link.
 */
const CONTAINER = `
set -e
layers=$1; shift
mount -t tmpfs none "$layers"
mkdir "$layers/upper" "$layers/work" "$layers/root"
mount -t overlay none -o "lowerdir=/,upperdir=$layers/upper,workdir=$layers/work" "$layers/root"
mount -t proc none "$layers/root/proc"
if [ -n "$PID_NAMESPACE" ]; then
  mount -t tmpfs none "$layers/root/proc/$$/ns"
  ln -s "$PID_NAMESPACE" "$layers/root/proc/$$/ns/pid"
fi
for folder in /dev "$@"; do
  mkdir -p "$layers/root$folder"
  mount --rbind "$folder" "$layers/root$folder"
done
exec chroot "$layers/root" /usr/bin/env XDG_STATE_HOME=/state "$NODE" --input-type=module -e "$PROGRAM"
`

const HOST_NAMESPACE = 'pid:[4026531836]'

it('distinguishes a container from its host', { tags: ['root'] }, async () => {
  using files = scratch()
  const library = await compiledLibrary()
  const PROGRAM = `
    const { connect } = await import('${library}/index.js')
    const holdfast = await connect()
    const findings = await holdfast.diagnose()
    console.log(findings.map(({ code }) => code).filter((code) => /^(container|user)-/.test(code)))
    await holdfast.close()
  `
  const layers = join(files.folder, 'layers')
  mkdirSync(layers)
  const shell = ['sh', '-c', CONTAINER, 'sh', layers, library, root, dirname(process.execPath)]
  const namespaces = ['--mount', '--propagation', 'private', '--uts', '--ipc']
  const findingsIn = (flags: readonly string[], PID_NAMESPACE = ''): string => {
    const env = { PATH: process.env['PATH'], NODE: process.execPath, PROGRAM, PID_NAMESPACE }
    const args = [...namespaces, ...flags, ...shell]
    const { stdout, stderr } = spawnSync('unshare', args, { env, encoding: 'utf8' })
    return stdout === '' ? stderr : stdout.trim()
  }
  const ownInit = ['--pid', '--fork']
  expect(findingsIn(ownInit)).toBe("[ 'container-file' ]")
  // As with docker run --pid=host.
  expect(findingsIn([], HOST_NAMESPACE)).toBe("[ 'container-file' ]")
  // A host whose init process has the same overlay root, as on a live system.
  expect(findingsIn(ownInit, HOST_NAMESPACE)).toBe("[ 'user-file' ]")
})
