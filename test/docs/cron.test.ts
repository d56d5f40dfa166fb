// @module-tag full
// @module-tag redis
import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, it, type TestContext } from 'vitest'
import { CliSandbox, main, root } from '../cli/support.ts'
import { codeOf, edit } from '../support/docs/blocks.mjs'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { unpacked } from '../support/servers/unpacked.ts'
import { until } from '../support/until.ts'
import { readmeRow } from './readme-code.ts'

let server: RunningServer

beforeAll(async () => {
  server = await startServer()
})
afterAll(async () => {
  await server?.stop()
})

/** A daily expression whose tick has just passed in UTC, so that no other passes during a test. */
function justDue(): string {
  const now = new Date()
  return `${now.getUTCMinutes()} ${now.getUTCHours()} * * *`
}

function sandboxOf({ onTestFinished }: TestContext): CliSandbox {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  return sandbox
}

function script(sandbox: CliSandbox, file: string, text: string): void {
  writeFileSync(sandbox.file(file), `#!/bin/sh\n${text}\n`)
  chmodSync(sandbox.file(file), 0o755)
}

it('the man page has the same crontab as docs/guides/commands.md', () => {
  const page = readFileSync(join(root, 'dist/holdfast.1'), 'utf8')
  expect(page.replaceAll('\\-', '-').replaceAll('\\e', '\\')).toContain(codeOf('crontab'))
})

it("runs the README's crontab line once, even if the second machine is late", async (context) => {
  const line = edit(readmeRow('--cron'), { '30 2 * * *': justDue() })
  const machines = [sandboxOf(context), sandboxOf(context)]
  for (const machine of machines) {
    machine.url = `${server.url}/3`
    script(machine, 'holdfast', `exec '${process.execPath}' '${main}' "$@"`)
    script(machine, 'backup.sh', 'touch ran')
    const { code, err } = await machine.run('sh', ['-c', `./${line}`]).end()
    expect(code, err).toBe(0)
  }
  expect(machines.map((machine) => machine.has('ran'))).toEqual([true, false])
})

/** Mounts the files and programs that the documented jobs and cron itself need. */
const MOUNT_SCRIPT = `set -e
mount --make-rprivate /
over() { mount -t overlay -o lowerdir="$1:$2" overlay "$2"; }
over "$DESK/bin" /usr/local/bin
over "$DESK/sbin" /usr/sbin
over "$DESK/etc" /etc
mount --bind "$DESK/srv" /srv
mount --bind "$DESK/backups" /var/backups
mount --bind "$DESK/none" /etc/cron.d
mount -t tmpfs none /run
mount -t tmpfs none /var/spool
mkdir -p /var/spool/cron/crontabs
cp "$DESK/crontab" /var/spool/cron/crontabs/root
chmod 600 /var/spool/cron/crontabs/root
exec "$@"`

/** The guide's crontab, due at the next minute, as if on three hosts. */
function crontabOfThreeHosts(): string {
  // The guide's rule for a single quote.
  const quoted = String.raw`0 0 * * * . /etc/holdfast.sh && holdfast run --cron '' --timezone UTC quote -c 'echo '\''a  $b'\'' >> /var/backups/quoted'`
  const jobs = `${codeOf('crontab')}${quoted}\n`.replaceAll(
    /--cron '[^']*'/g,
    `--cron '${justDue()}'`,
  )
  // Each host has its own SQLite file. Clocks differ, so a job may end before the next host starts it.
  const hosts = [0, 1, 2].map((host) =>
    jobs.replaceAll(
      /^[\d*]+ [\d*]+ \* \* \* (.*)/gm,
      `* * * * * sleep ${host}; export XDG_STATE_HOME=/run/${host}; $1; echo $? >> /var/backups/codes`,
    ),
  )
  // Debian's cron passes TZ to the commands, but does not schedule by it.
  return `TZ=America/New_York\n${hosts.join('')}* * * * * echo some output\n`
}

/** Runs that crontab with `daemon`, and checks that each job ran once. */
async function runCrontab(sandbox: CliSandbox, url: string, daemon: readonly string[]) {
  for (const folder of ['bin', 'sbin', 'etc', 'srv', 'backups', 'none']) {
    mkdirSync(sandbox.file(folder))
  }
  script(sandbox, 'bin/holdfast', `exec node "${main}" "$@"`)
  if (!['/usr/local/bin', '/usr/bin', '/bin'].includes(dirname(process.execPath))) {
    script(sandbox, 'bin/node', `exec "${process.execPath}" "$@"`)
  }
  script(sandbox, 'sbin/sendmail', 'cat >> /var/backups/mail')
  script(sandbox, 'bin/pg_dump', 'echo dump >> /var/backups/runs; echo "$1 as $PGUSER in $TZ"')
  script(sandbox, 'srv/report.sh', 'echo "$HOLDFAST_LOCK in $PWD" >> /var/backups/reports')
  const files = {
    'etc/holdfast.sh': codeOf('cronEnvironment'),
    crontab: crontabOfThreeHosts(),
  }
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(sandbox.file(name), text.replaceAll(/redis:[^'\s]*/g, url))
  }

  const unshareFlags = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const cron = sandbox.run(
    'unshare',
    [...unshareFlags, 'sh', '-c', MOUNT_SCRIPT, 'sh', ...daemon],
    {
      DESK: sandbox.folder,
      TZ: 'UTC',
    },
  )
  const codes = (): string[] => sandbox.read('backups/codes').split('\n').slice(0, -1)
  const hasEnded = (): boolean => codes().length >= 9 && cron.processes().length <= 2
  await until(() => hasEnded() || cron.child.exitCode !== null, {
    what: 'the jobs of the next minute',
    timeoutMs: 180_000,
    everyMs: 100,
  })
  // Killing PID 1 of the namespace kills every process in it.
  cron.child.kill('SIGKILL')
  const { out, err } = await cron.end()
  expect(new Set(codes()), err).toEqual(new Set(['0']))
  expect(sandbox.read('backups/reports')).toBe('report in /srv\n')
  expect(sandbox.read('backups/runs')).toBe('dump\n')
  expect(sandbox.read('backups/quoted')).toBe('a  $b\n')
  const archive = readdirSync(sandbox.file('backups')).find((name) => name.endsWith('.gz'))
  expect(archive).toMatch(/^shop-\d{4}-\d\d-\d\d\.gz$/)
  const dump = gunzipSync(readFileSync(sandbox.file(`backups/${archive}`))).toString()
  return { dump, output: out + err }
}

it.concurrent("Debian's cron runs each job of docs/guides/commands.md once across hosts, and sends no mail", {
  tags: ['root', 'cron'],
}, async (context) => {
  const sandbox = sandboxOf(context)
  const daemon = [join(unpacked('cron'), 'usr/sbin/cron'), '-f']
  const { dump } = await runCrontab(sandbox, server.url, daemon)
  expect(dump).toBe('shop as backup in America/New_York\n')
  const subjects = new Set(sandbox.read('backups/mail').match(/^Subject: .*/gm))
  expect([...subjects]).toEqual([expect.stringContaining('echo some output')])
})

it.concurrent('BusyBox cron runs each of those jobs once across hosts, and does not log the URL', {
  tags: ['root', 'busybox'],
}, async (context) => {
  const sandbox = sandboxOf(context)
  const flags = ['-f', '-c', '/var/spool/cron/crontabs', '-L', '/var/backups/log']
  const daemon = [join(unpacked('busybox'), 'usr/bin/busybox'), 'crond', ...flags]
  const { dump, output } = await runCrontab(sandbox, `${server.url}/2`, daemon)
  // It has ignored the crontab's variable.
  expect(dump).toBe('shop as backup in UTC\n')
  expect(output).toMatch(/^(some output\n)+$/)
  expect(sandbox.read('backups/log')).toContain('holdfast run')
  expect(sandbox.read('backups/log')).not.toContain(server.url)
})

it.concurrent('the pod of the CronJob reruns its tick after a failure and after a kill', async (context) => {
  const sandbox = sandboxOf(context)
  const manifest = codeOf('kubernetesCronJob')
  const list = (key: string): string[] =>
    (new RegExp(`${key}: \\[(.*)\\]`).exec(manifest)?.[1] ?? '').split(', ')
  const [program, ...words] = [...list('command'), ...list('args')]
  expect(program).toBe('holdfast')
  const schedule = /schedule: (.*)/.exec(manifest)?.[1]
  expect(words).toContain(schedule)
  expect(words).toContain(/timeZone: (.*)/.exec(manifest)?.[1])
  const args = words.map((word) => (word === schedule ? justDue() : word))
  // The crontab has a job of the same name.
  const pod = (work: string) =>
    sandbox.holdfast(args, { HOLDFAST_URL: `${server.url}/1`, WORK: work })
  script(sandbox, 'backup.sh', 'echo "$HOLDFAST_TICK" >> ticks; eval "$WORK"')

  expect((await pod('exit 3').end()).code).toBe(3)
  const killed = pod('touch started; exec sleep 600')
  await until(() => sandbox.has('started'), { what: 'the second attempt', timeoutMs: 60_000 })
  killed.kill('SIGKILL')
  await killed.end()
  expect(await pod('echo saved').end()).toMatchObject({ code: 0, out: 'saved\n' })
  expect(await pod('echo again').end()).toMatchObject({ code: 0, out: '' })
  expect(sandbox.read('ticks')).toMatch(/^(.+\n)\1\1$/)
})
