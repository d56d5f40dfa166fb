import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { publicNode } from '../support/processes/public-node.ts'
import { reaper } from '../support/servers/reaper.ts'
import { until } from '../support/until.ts'
import { CliSandbox, type Run, root } from './support.ts'

/**
 * Real user accounts. They, their homes and the machine-wide directory exist only in this test's
 * mount namespace.
 */

const MACHINE = '/var/lib/holdfast'
const URL = { HOLDFAST_URL: 'sqlite://machine' }

const SETUP_SCRIPT = `
set -e
mount -t tmpfs -o mode=755 tmpfs /home
mkdir /home/etc /home/holdfast /home/ada /home/bob
for file in passwd group; do cp /etc/$file /home/etc/$file; done
echo 'ada:x:57001:57001::/home/ada:/bin/sh
bob:x:57002:57002::/home/bob:/bin/sh' >>/home/etc/passwd
echo 'ada:x:57001:
bob:x:57002:
jobs:x:57777:ada,bob' >>/home/etc/group
for file in passwd group; do mount --bind /home/etc/$file /etc/$file; done
chown ada:ada /home/ada
chown bob:bob /home/bob
mount -t tmpfs -o mode=755 tmpfs /var/lib
# A path that every user may go, wherever the project lies.
mount --bind "$1" /home/holdfast
echo ready
exec sleep infinity
`

let sandbox: CliSandbox
let inside: readonly string[] = []
let namespace: ReturnType<typeof spawn> | undefined

beforeAll(async () => {
  const options = ['--mount', '--propagation', 'private', '/bin/sh', '-c', SETUP_SCRIPT, 'sh']
  const child = spawn('unshare', [...options, root], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  namespace = child
  reaper.watchProcess(namespace)
  expect(await once(createInterface(child.stdout), 'line')).toEqual(['ready'])
  inside = [`--mount=/proc/${namespace.pid}/ns/mnt`, '--']
})

afterAll(() => {
  namespace?.kill('SIGKILL')
})

beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const asRoot = (...command: readonly string[]): string => {
  const { status, stdout, stderr } = spawnSync('nsenter', [...inside, ...command], {
    encoding: 'utf8',
  })
  expect(`${status} ${stderr}`).toBe('0 ')
  return stdout.trim()
}

/** Runs the CLI as `user`, with the environment of a login. */
function holdfast(user: string, args: readonly string[], env: Record<string, string> = {}): Run {
  const home = user === 'root' ? '/home' : `/home/${user}`
  const settings = {
    PATH: '/usr/bin:/bin',
    HOME: home,
    USER: user,
    HOLDFAST_URL: 'sqlite:',
    ...env,
  }
  const login = ['setpriv', '--reuid', user, '--regid', user, '--init-groups']
  const variables = Object.entries(settings).map(([name, value]) => `${name}=${value}`)
  const program = [publicNode(), '/home/holdfast/dist/cli/main.js']
  return sandbox.run('nsenter', [
    ...inside,
    ...login,
    'env',
    '--unset=XDG_STATE_HOME',
    ...variables,
    ...program,
    ...args,
  ])
}

/** Holds the lock as `user` until stdin closes. */
async function hold(user: string, env?: Record<string, string>): Promise<Run> {
  const holder = holdfast(user, ['run', 'backup', '-c', 'echo works; cat'], env)
  await until(() => holder.out === 'works\n' || holder.child.exitCode !== null, {
    what: `${user} to hold the lock`,
    timeoutMs: 30_000,
  })
  expect(holder.out, holder.err).toBe('works\n')
  return holder
}

describe('two users of one machine', { tags: ['root'] }, () => {
  it('have separate files with sqlite:, and doctor explains how to share one', async () => {
    const holder = await hold('ada')
    const other = await holdfast('bob', ['run', '-n', 'backup', '--', 'true']).end()
    expect(other).toMatchObject({ code: 0, err: '' })
    const doctor = await holdfast('bob', ['doctor']).end()
    expect(doctor.out.replaceAll(/\s+/g, ' ')).toMatch(
      /other users, .* as root, have their own files .*HOLDFAST_URL=sqlite:\/\/machine/,
    )
    const help = await holdfast('bob', ['run', '--help']).end()
    expect(help.out).toContain('sqlite://machine')
    holder.child.stdin?.end()
    expect((await holder.end()).code).toBe(0)
  })

  it('get instructions for root if the shared directory is missing', async () => {
    const refused = await holdfast('ada', ['run', '-n', 'backup', '--', 'true'], URL).end()
    expect(refused.code).toBe(69)
    expect(refused.err).toContain(`install -d -m 2770 -g GROUP ${MACHINE}`)
  })

  it.each([
    ['ada', 'bob'],
    ['bob', 'ada'],
    ['root', 'ada'],
    ['ada', 'root'],
  ])('exclude each other through sqlite://machine: first %s, then %s', async (one, two) => {
    asRoot('rm', '-rf', MACHINE)
    asRoot('install', '-d', '-m', '2770', '-g', 'jobs', MACHINE)
    // In the second round, the file exists and the other user owns it.
    for (const [first, second] of [
      [one, two],
      [two, one],
    ] as const) {
      const holder = await hold(first, URL)
      const refused = await holdfast(second, ['run', '-n', 'backup', '--', 'true'], URL).end()
      expect(refused).toMatchObject({ code: 1, out: '' })
      const next = holdfast(second, ['run', '-w', '60', 'backup', '--', 'echo', 'late'], URL)
      await until(
        async () => {
          const { out } = await holdfast(first, ['show', '--json', 'backup'], URL).end()
          return JSON.parse(out).waiting === 1
        },
        { what: 'the other to wait', timeoutMs: 30_000 },
      )
      const permissions = asRoot('sh', '-c', `stat -c '%a %G %n' ${MACHINE}/locks.db*`)
      for (const line of permissions.split('\n')) expect(line).toMatch(/^(660|2?770) jobs /)
      expect(permissions.split('\n')).toHaveLength(4)
      holder.child.stdin?.end()
      expect(await next.end()).toMatchObject({ code: 0, out: 'late\n' })
      expect((await holder.end()).code).toBe(0)
    }
  })
})
