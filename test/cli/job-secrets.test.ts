// @module-tag posix
/** A password in a job's error reaches the application, but no log, history, command or page. */
import { readdirSync, readFileSync } from 'node:fs'
import { connect } from 'holdfast'
import { createUi } from 'holdfast/ui'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { PROTOCOL } from '../../src/ui/protocol/views.ts'
import { CliSandbox, root, until } from './support.ts'

const SECRET = 'S3cret'
const ORIGINAL = 'Command failed: false mysqldump -uroot -pS3cret shop'
const REDACTED = 'Command failed: false …'

let sandbox: CliSandbox
let url: string
beforeEach(() => {
  sandbox = new CliSandbox()
  url = `sqlite:${sandbox.state}/locks.db`
  sandbox.url = url
})
afterEach(() => sandbox.dispose())

/** The bytes of the database and its log. Closing a file would drop this process's locks on it. */
function storedText(): string {
  return readdirSync(sandbox.state, { withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name }) => readFileSync(`${sandbox.state}/${name}`, 'utf8'))
    .join()
}

it('hides the password in the error of every kind of job', async () => {
  const worker = sandbox.run(process.execPath, [`${root}test/cli/failing-jobs.mjs`])
  const logged = ['logged', 'wrapped', 'rows:1', 'unlisted']
  const lineOf = (name: string) => worker.err.split('\n').find((line) => line.includes(`"${name}"`))
  await until(() => logged.every(lineOf) && worker.out.includes('handled'), { what: 'failures' })
  worker.child.stdin?.end()
  const { code, out, err } = await worker.end()
  expect(code).toBe(0)
  for (const name of ['tick', 'handled']) expect(out).toContain(`${name} ${ORIGINAL}`)
  for (const name of logged) expect(lineOf(name)).toContain(REDACTED)
  expect(lineOf('wrapped')).toContain('job.js?token=…')
  expect(err).not.toContain(SECRET)
  expect(storedText()).toContain('Command failed: false ')
  expect(storedText()).not.toContain(SECRET)

  await using holdfast = await connect(url)
  const ui = createUi(holdfast)
  for (const name of ['tick', 'handled', 'logged', 'wrapped', 'rows:1']) {
    const page = await ui.fetch(
      new Request(`http://app.test/?resource=${PROTOCOL}job&name=${name}`),
    )
    const printed = await sandbox.runInProcess(['jobs', name, '--runs', '--json'])
    for (const text of [JSON.stringify(await holdfast.job(name)), printed.out, await page.text()]) {
      expect(text).toContain(REDACTED)
      expect(text).not.toContain(SECRET)
    }
  }
})

it.each([
  [1, ['--', 'false', 'mysqldump', `-p${SECRET}`], 'exit code 1'],
  [1, ['-c', `PGPASSWORD=${SECRET} false`], 'exit code 1'],
  [127, ['--', `mysqldump -p${SECRET} shop`], '"mysqldump …" was not found'],
])('stores and logs no argument of a command that exits with %i: %j', async (code, args, error) => {
  const flags = ['-v', '--cron=@daily', '--start-deadline=2d']
  const result = await sandbox.holdfast(['run', 'tick', ...flags, ...args]).end()
  expect(result).toMatchObject({ code, err: expect.not.stringContaining(SECRET) })
  const { out } = await sandbox.runInProcess(['jobs', 'tick', '--runs', '--json'])
  expect(JSON.parse(out).runs[0].error).toContain(error)
  expect(storedText()).not.toContain(SECRET)
})
