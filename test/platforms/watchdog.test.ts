import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { dirname, join } from 'node:path'
import { cli, test } from './support.ts'

const folder = join(dirname(cli), 'run')

test("the watchdog never shortens its timeout in macOS's bash 3.2", async () => {
  // That version's `read -t` rejects fractions.
  const script = `
      BASH_VERSION=3.2.57
      read() {
        case $2$3 in -t*.*) echo invalid timeout >&2; return 1 ;; esac
        [ "$2$4" != -tmessage ] || echo "$3"
        if [ "$2" = -t ]; then shift 3; else shift; fi
        builtin read -r "$@"
      }
      . "$0"`
  const input = 'left 1.900 0\nleft 0.200 0\ndone\n'
  const args = ['--norc', '-c', script, join(folder, 'guardian.sh')]
  const { status, stdout } = spawnSync('bash', args, { input, encoding: 'utf8' })
  assert.deepEqual({ status, stdout }, { status: 0, stdout: '2\n1\n' })
}, ['linux', 'darwin'])

test(
  "the watchdog finds descendants with FreeBSD's ps",
  async (sandbox) => {
    const idle = () => sandbox.node(['-e', 'setInterval(() => {}, 1000)'])
    const [parent, child] = [idle(), idle()]
    // It shows the second process as a child of the first. Each -o with a heading is one column.
    sandbox.write(
      'ps',
      `#!/bin/sh
      [ "$*" = '-A -o pid= -o ppid= -o pgid= -o state=' ] || exit
      echo 1 0 1 S
      kill -0 ${parent.child.pid} && echo ${parent.child.pid} 1 1 S
      kill -0 ${child.child.pid} && echo ${child.child.pid} ${parent.child.pid} 1 S`,
    )
    sandbox.write('freebsd.cjs', "Object.defineProperty(process, 'platform', { value: 'freebsd' })")
    const args = [process.pid, parent.child.pid, '', 0, 'holder', 0, 'job'].map(String)
    const stopper = ['--require', './freebsd.cjs', join(folder, 'stopper.js'), ...args]
    await sandbox.node(stopper, { PATH: sandbox.folder }).ended
    // A process that is still running now gets another signal.
    for (const program of [parent, child]) program.child.kill('SIGTERM')
    await Promise.all([parent.ended, child.ended])
    assert.deepEqual([parent.child.signalCode, child.child.signalCode], ['SIGKILL', 'SIGKILL'])
  },
  ['linux', 'darwin'],
)
