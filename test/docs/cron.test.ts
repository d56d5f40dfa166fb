// @module-tag redis
import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { CliSandbox, main, root } from '../cli/support.ts'
import { type RunningServer, startServer } from '../support/servers.ts'
import { unpacked } from '../support/unpacked.ts'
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

/** The crontab in the docs, without its alignment spaces. */
function crontab(): string {
  const page = readFileSync(join(root, 'docs/guides/commands.md'), 'utf8')
  const block = /```crontab\n([\s\S]*?)```/.exec(page)?.[1] ?? ''
  return block.replaceAll(/ {2,}/g, ' ')
}

it('the man page has the same crontab as docs/guides/commands.md', () => {
  const page = readFileSync(join(root, 'dist/holdfast.1'), 'utf8')
  expect(page.replaceAll('\\-', '-').replaceAll('\\e', '\\')).toContain(crontab())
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

it('a real cron runs each job of docs/guides/commands.md once across hosts, and sends no mail', {
  tags: ['root', 'cron'],
}, async () => {
  for (const folder of ['bin', 'sbin', 'srv', 'backups', 'none']) mkdirSync(sandbox.file(folder))
  const script = (file: string, text: string): void => {
    writeFileSync(sandbox.file(file), `#!/bin/sh\n${text}\n`)
    chmodSync(sandbox.file(file), 0o755)
  }
  script('bin/holdfast', `exec node "${main}" "$@"`)
  if (!['/usr/local/bin', '/usr/bin', '/bin'].includes(dirname(process.execPath))) {
    script('bin/node', `exec "${process.execPath}" "$@"`)
  }
  // Nothing writes to /srv, or tar would report that it changed while it was read.
  script('sbin/sendmail', 'cat >> /var/backups/mail')
  script('bin/tar', 'echo tar >> /var/backups/runs; exec /usr/bin/tar "$@"')
  script('srv/report.sh', 'echo "$HOLDFAST_LOCK" >> /var/backups/reports')
  const lines = crontab().replace(/^HOLDFAST_URL=.*/m, `HOLDFAST_URL=${server.url}`)
  const [, settings = '', jobs = ''] = /^((?:\w+=.*\n)+)([\s\S]*)$/.exec(lines) ?? []
  // Runs at the next minute, as if on three hosts. Cron mails any output of a job.
  const soon = jobs.replaceAll(/^[\d*]+ [\d*]+ \* \* \*/gm, '* * * * *')
  // Host clocks differ, so a job may finish before the next host starts it.
  const late = (seconds: number): string => soon.replaceAll(/holdfast/g, `sleep ${seconds}; $&`)
  const proof = `* * * * * echo a mail\n`
  writeFileSync(sandbox.file('crontab'), `${settings}${soon}${late(1)}${late(2)}${proof}`)
  expect(soon.match(/^\* \* \* \* \* holdfast run /gm)).toHaveLength(2)

  const unshareFlags = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  const cron = sandbox.run('unshare', [...unshareFlags, 'sh', '-c', MOUNT_SCRIPT], {
    DESK: sandbox.folder,
    CRON: join(unpacked('cron'), 'usr/sbin/cron'),
  })
  const archive = (): string | undefined => {
    return readdirSync(sandbox.file('backups')).find((name) => name.endsWith('.tgz'))
  }
  await until(() => sandbox.has('backups/reports') && archive() && sandbox.has('backups/mail'), {
    what: `the next minute (${cron.err})`,
    timeoutMs: 100_000,
    everyMs: 100,
  })
  await until(() => cron.processes().length <= 2, { what: 'all jobs to end', timeoutMs: 30_000 })
  expect(sandbox.read('backups/reports')).toBe('report\n')
  expect(sandbox.read('backups/runs')).toBe('tar\n')
  expect(archive()).toMatch(/^srv-\d{4}-\d\d-\d\d\.tgz$/)
  const subjects = new Set(sandbox.read('backups/mail').match(/^Subject: .*/gm))
  expect([...subjects]).toEqual([expect.stringContaining('echo a mail')])
  // Killing PID 1 of the namespace kills every process in it.
  cron.kill('SIGKILL')
  await cron.end()
})
