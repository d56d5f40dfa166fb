// @module-tag redis
import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { CliSandbox, main, root } from '../cli/support.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { unpacked } from '../support/servers/unpacked.ts'
import { until } from '../support/until.ts'

let server: RunningServer
let sandbox: CliSandbox

beforeAll(async () => {
  server = await startServer()
  sandbox = new CliSandbox()
})
afterAll(async () => {
  sandbox?.dispose()
  await server?.stop()
})

function block(language: string): string {
  const page = readFileSync(join(root, 'docs/guides/commands.md'), 'utf8')
  return new RegExp(`\`\`\`${language}\n([^\`]*)`).exec(page)?.[1] ?? ''
}

/** A daily expression whose tick has just passed in UTC, so that no other passes during a test. */
function justDue(): string {
  const now = new Date()
  return `${now.getUTCMinutes()} ${now.getUTCHours()} * * *`
}

function script(file: string, text: string): void {
  writeFileSync(sandbox.file(file), `#!/bin/sh\n${text}\n`)
  chmodSync(sandbox.file(file), 0o755)
}

it('the man page has the same crontab as docs/guides/commands.md', () => {
  const page = readFileSync(join(root, 'dist/holdfast.1'), 'utf8')
  expect(page.replaceAll('\\-', '-').replaceAll('\\e', '\\')).toContain(block('crontab'))
})

/** Mounts the files and programs that the documented jobs and cron itself need. */
const MOUNT_SCRIPT = `set -e
mount --make-rprivate /
over() { mount -t overlay -o lowerdir="$1:$2" overlay "$2"; }
over "$DESK/bin" /usr/local/bin
over "$DESK/sbin" /usr/sbin
mount --bind "$DESK/srv" /srv
mount --bind "$DESK/backups" /var/backups
mount --bind "$DESK/none" /etc/cron.d
mount -t tmpfs none /run
mount -t tmpfs none /var/spool
mkdir -p /var/spool/cron/crontabs
cp "$DESK/crontab" /var/spool/cron/crontabs/root
chmod 600 /var/spool/cron/crontabs/root
exec "$CRON" -f`

it.concurrent('a real cron runs each job of docs/guides/commands.md once across hosts, and sends no mail', {
  tags: ['root', 'cron'],
}, async () => {
  for (const folder of ['bin', 'sbin', 'srv', 'backups', 'none']) mkdirSync(sandbox.file(folder))
  script('bin/holdfast', `exec node "${main}" "$@"`)
  if (!['/usr/local/bin', '/usr/bin', '/bin'].includes(dirname(process.execPath))) {
    script('bin/node', `exec "${process.execPath}" "$@"`)
  }
  script('sbin/sendmail', 'cat >> /var/backups/mail')
  script('bin/pg_dump', 'echo dump >> /var/backups/runs; echo "$1 as $PGUSER in $TZ"')
  script('srv/report.sh', 'echo "$HOLDFAST_LOCK in $PWD" >> /var/backups/reports')
  const lines = block('crontab').replace(/^HOLDFAST_URL=.*/m, `HOLDFAST_URL=${server.url}`)
  const [, variables = '', jobs = ''] = /^((?:\w+=.*\n)+)([\s\S]*)$/.exec(lines) ?? []
  // Cron passes it to the commands, but does not schedule by it.
  const settings = `${variables}TZ=America/New_York\n`
  // The guide's rule for a single quote.
  const quoted = String.raw`0 0 * * * holdfast run --cron '' --timezone UTC quote -c 'echo '\''a  $b'\'' >> /var/backups/quoted'`
  // Runs at the next minute, as if on three hosts. Cron mails any output of a job.
  const soon = `${jobs}${quoted}\n`
    .replaceAll(/^[\d*]+ [\d*]+ \* \* \*/gm, '* * * * *')
    .replaceAll(/--cron '[^']*'/g, `--cron '${justDue()}'`)
  // Host clocks differ, so a job may finish before the next host starts it.
  const late = (seconds: number): string => soon.replaceAll(/holdfast/g, `sleep ${seconds}; $&`)
  const proof = `* * * * * echo a mail\n`
  writeFileSync(sandbox.file('crontab'), `${settings}${soon}${late(1)}${late(2)}${proof}`)
  expect(soon.match(/^\* \* \* \* \* holdfast run /gm)).toHaveLength(3)

  const unshareFlags = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const cron = sandbox.run('unshare', [...unshareFlags, 'sh', '-c', MOUNT_SCRIPT], {
    DESK: sandbox.folder,
    CRON: join(unpacked('cron'), 'usr/sbin/cron'),
  })
  const archive = (): string | undefined => {
    return readdirSync(sandbox.file('backups')).find((name) => name.endsWith('.gz'))
  }
  await until(() => sandbox.has('backups/reports') && archive() && sandbox.has('backups/mail'), {
    what: `the next minute (${cron.err})`,
    timeoutMs: 100_000,
    everyMs: 100,
  })
  await until(() => cron.processes().length <= 2, { what: 'all jobs to end', timeoutMs: 30_000 })
  expect(sandbox.read('backups/reports')).toBe('report in /srv\n')
  expect(sandbox.read('backups/runs')).toBe('dump\n')
  expect(archive()).toMatch(/^shop-\d{4}-\d\d-\d\d\.gz$/)
  const dump = gunzipSync(readFileSync(sandbox.file(`backups/${archive()}`)))
  expect(dump.toString()).toBe('shop as backup in America/New_York\n')
  expect(sandbox.read('backups/quoted')).toBe('a  $b\n')
  const subjects = new Set(sandbox.read('backups/mail').match(/^Subject: .*/gm))
  expect([...subjects]).toEqual([expect.stringContaining('echo a mail')])
  // Killing PID 1 of the namespace kills every process in it.
  cron.kill('SIGKILL')
  await cron.end()
})

it.concurrent('the pod of the CronJob reruns its tick after a failure and after a kill', async () => {
  const manifest = block('yaml')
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
  script('backup.sh', 'echo "$HOLDFAST_TICK" >> ticks; eval "$WORK"')

  expect((await pod('exit 3').end()).code).toBe(3)
  const killed = pod('touch started; exec sleep 600')
  await until(() => sandbox.has('started'), { what: 'the second attempt', timeoutMs: 60_000 })
  killed.kill('SIGKILL')
  await killed.end()
  expect(await pod('echo saved').end()).toMatchObject({ code: 0, out: 'saved\n' })
  expect(await pod('echo again').end()).toMatchObject({ code: 0, out: '' })
  expect(sandbox.read('ticks')).toMatch(/^(.+\n)\1\1$/)
})
