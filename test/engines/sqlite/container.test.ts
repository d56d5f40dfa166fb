// @module-tag isolated
import { spawnSync } from 'node:child_process'
import { mkdirSync, readlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '../../support/packed.ts'
import { compiledLibrary } from '../../support/workers.ts'
import { scratch } from './support.ts'

/** Builds what a container engine would: an overlay file system in new namespaces. */
const CONTAINER = `
set -e
layers=$1; shift
mount -t tmpfs none "$layers"
mkdir "$layers/upper" "$layers/work" "$layers/root"
mount -t overlay none -o "lowerdir=/,upperdir=$layers/upper,workdir=$layers/work" "$layers/root"
mount -t proc none "$layers/root/proc"
for folder in /dev "$@"; do
  mkdir -p "$layers/root$folder"
  mount --rbind "$folder" "$layers/root$folder"
done
exec chroot "$layers/root" /usr/bin/env XDG_STATE_HOME=/state "$NODE" --input-type=module -e "$PROGRAM"
`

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
  const { HOLDFAST_URL: _, ...inherited } = process.env
  const env = { ...inherited, PROGRAM, NODE: process.execPath, XDG_STATE_HOME: files.folder }
  const outputOf = (program: string, ...args: readonly string[]) => {
    const { stdout, stderr } = spawnSync(program, args, { env, encoding: 'utf8' })
    return stdout === '' ? stderr : stdout.trim()
  }
  const layers = join(files.folder, 'layers')
  mkdirSync(layers)
  const shell = ['sh', '-c', CONTAINER, 'sh', layers, library, root, dirname(process.execPath)]
  const namespaces = ['--mount', '--propagation', 'private', '--uts', '--ipc']
  const contained = outputOf('unshare', ...namespaces, '--pid', '--fork', ...shell)
  expect(contained).toBe("[ 'container-file' ]")
  // As with docker run --pid=host.
  expect(outputOf('unshare', ...namespaces, ...shell)).toBe("[ 'container-file' ]")
  // Otherwise the tests themselves run in a container.
  if (readlinkSync('/proc/self/ns/pid') !== 'pid:[4026531836]') return
  expect(
    outputOf('unshare', '--mount', process.execPath, '--input-type=module', '-e', PROGRAM),
  ).toBe("[ 'user-file' ]")
})
