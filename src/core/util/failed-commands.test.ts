// @module-tag posix
import { exec, execFile, execFileSync, execSync } from 'node:child_process'
import { promisify } from 'node:util'
import { runTick } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import { loggable } from '../../system/loggable.ts'
import { describeFailure, summarizeError } from '../jobs/failure.ts'
import { withoutArguments } from './failed-commands.ts'
import { redact, redactReport } from './redact.ts'

const SECRET = 'S3cr3t'
const ABSENT = 'absent'
const shell = promisify(exec)

/** The words after `:` are only arguments, and no pattern recognizes them as a secret. */
const failing = (words = SECRET) => `echo no disk | tr a-z A-Z >&2; exit 2; : ${words}`
const SUMMARY = 'Command failed: echo …\nNO DISK\n'

async function errorOf(command: () => unknown): Promise<Error> {
  try {
    await command()
  } catch (error) {
    return error as Error
  }
  throw new Error('The command succeeded.')
}

const rethrow = (wrap: (error: Error) => unknown, command = failing()) =>
  errorOf(() => shell(command)).then((error) => Promise.reject(wrap(error) as Error))

const reject = (message: string, properties: object) =>
  Promise.reject(Object.assign(new Error(message), properties))

const UPLOAD = `az upload ${SECRET}`

const COMMANDS: [string, () => unknown, string][] = [
  ['exec', () => shell(failing(`-H "PRIVATE-TOKEN: ${SECRET}"`)), SUMMARY],
  ['exec with a line like a stack frame', () => shell(failing(`\\\n  at ${SECRET}`)), SUMMARY],
  ['exec with an assignment', () => shell(`KEY="a ${SECRET}" ${failing('')}`), SUMMARY],
  [
    'exec with a substitution',
    () => shell(`KEY=$(echo ${SECRET} x) ${failing('')}`),
    'Command failed: …\nNO DISK\n',
  ],
  ['execFile', () => promisify(execFile)('false', [SECRET]), 'Command failed: false …\n'],
  ['execSync', () => execSync(failing(`\n: ${SECRET}`), { stdio: 'pipe' }), SUMMARY],
  [
    'execSync without output',
    () => execSync(`false ${SECRET}`, { stdio: 'ignore' }),
    'Command failed: false …',
  ],
  ['a missing program', () => execFileSync(ABSENT, [SECRET]), 'spawnSync absent ENOENT'],
  ['an argument with NUL', () => execFileSync('ls', [`${SECRET}\0`]), 'Received …'],
  ['a line as the program', () => execFileSync(`${ABSENT} ${SECRET}`), 'spawnSync absent … ENOENT'],
  [
    'a quoted cause',
    () => rethrow((cause) => new Error(`Backup: ${cause.message}`, { cause })),
    `Backup: ${SUMMARY}`,
  ],
  [
    'a changed message',
    () => rethrow((error) => Object.assign(error, { message: `Backup: ${error.message}` })),
    `Backup: ${SUMMARY}`,
  ],
  [
    'an error in another property',
    () => rethrow((original) => Object.assign(new Error(original.message), { original })),
    SUMMARY,
  ],
  [
    'a cause whose message is cut inside the command',
    () =>
      rethrow(
        (cause) => new Error(cause.message.slice(0, 100), { cause }),
        failing(`\n: ${SECRET} ${'x'.repeat(100)}`),
      ),
    'Command failed: echo …',
  ],
  [
    'a cause as JSON',
    () =>
      rethrow(
        (cause) => new Error(JSON.stringify(cause, ['cmd']), { cause }),
        failing(`"${SECRET}"`),
      ),
    '{"cmd":…}: Command',
  ],
  [
    'an AggregateError, in which one command starts with another',
    async () => {
      const errors = [
        await errorOf(() => shell(failing(''))),
        await errorOf(() => shell(failing())),
      ]
      throw new AggregateError(errors, errors.map(({ message }) => message).join(''))
    },
    SUMMARY + SUMMARY,
  ],
  [
    'execa',
    () => reject(`Command timed out: ${UPLOAD}\n\nNO DISK`, { escapedCommand: UPLOAD }),
    'Command timed out: az …\n\nNO DISK',
  ],
  [
    'nano-spawn',
    () => reject(`Command was terminated: ${UPLOAD}`, { command: UPLOAD, durationMs: 1 }),
    'Command was terminated: az …',
  ],
  [
    'tinyexec',
    () => reject(`The command \`${UPLOAD}\` exited with a non-zero status (2)`, {}),
    'The command `az …` exited with a non-zero status (2)',
  ],
]

describe.each(COMMANDS)('the error of %s', (_, command, summary) => {
  it('is stored with only the program and its output', async () => {
    const cluster = new JobCluster()
    const timing = { everyMs: 60_000, startDeadlineMs: 60_000 }
    const error = await errorOf(command)
    const job = () => Promise.reject(error)
    await expect(runTick(cluster.observer, 'job', timing, job)).rejects.toBe(error)
    const report = await cluster.report()
    expect(report.runs[0]?.error).toContain(summary)
    expect(JSON.stringify(report)).not.toContain(SECRET)
  })

  it('is logged without the arguments', async () => {
    const text = loggable(await errorOf(command))
    expect(text).toContain(summary.split(': Command')[0])
    expect(text).not.toContain(SECRET)
  })
})

it('logs the exit code, the output that the message lacks, and the stack frames', async () => {
  const error = await errorOf(() =>
    execSync(`echo no column; ${failing()}`, { stdio: 'pipe', encoding: 'utf8' }),
  )
  expect(loggable(error)).toMatch(
    /^Error: Command failed: echo …\nNO DISK\n\n {2}status: 2\n {2}stdout: no column\n\n +at /,
  )
})

it('logs no data that a failed command has returned as bytes', async () => {
  const error = await errorOf(() => execSync(`echo ${SECRET}; ${failing()}`, { stdio: 'pipe' }))
  expect(loggable(error)).toContain(SUMMARY)
  expect(loggable(error)).not.toContain(SECRET)
})

it.each([
  ['a Map', (error: Error) => new Map([['tenant', error]])],
  ['a Set', (error: Error) => new Set([error])],
  ['a plain object', (error: Error) => ({ tenant: 7, error })],
  ['settled promises', (reason: Error) => [{ status: 'rejected', reason }]],
])('logs no argument of a command whose error is inside %s', async (_, wrap) => {
  const cause = wrap(await errorOf(() => shell(failing())))
  const text = loggable(new Error('1 upload failed', { cause }))
  expect(text).toContain(`Caused by: Error: ${SUMMARY}`)
  expect(text).not.toContain(SECRET)
})

it('reads only a bounded part of a large cause, and runs none of its getters', () => {
  let reads = 0
  const counted = () =>
    new Proxy({ id: 1 }, { ownKeys: (target) => (reads++, Reflect.ownKeys(target)) })
  const rows = Array.from({ length: 200 }, () => Array.from({ length: 200 }, counted))
  const bytes = Object.assign(Buffer.alloc(1), {
    inner: Object.assign(new Error('a'), { cmd: 'a b' }),
  })
  const cause = Object.defineProperty({ rows, bytes }, 'lazy', { get: () => (reads = Infinity) })
  expect(withoutArguments('a b', new Error('bad rows', { cause }))).toBe('a b')
  expect(reads).toBeGreaterThan(0)
  expect(reads).toBeLessThan(1000)
})

it('logs a failed command that has no stack', () => {
  const error = { name: 'Failure', message: `${UPLOAD} exited`, command: UPLOAD, exitCode: 1 }
  expect(loggable(error)).toBe('Failure: az … exited')
})

it("hides the arguments in Holdfast's own long message", async () => {
  const cause = await errorOf(() => shell(failing()))
  const message = `${'No login. '.repeat(30)}${cause.message}`
  const error = Object.assign(new Error(message, { cause }), { code: 'HOLDFAST_ENGINE' })
  expect(summarizeError(error)).toBe(`${'No login. '.repeat(30)}${SUMMARY}`)
})

it.each([
  [`curl -H "PRIVATE-TOKEN: ${SECRET}" \\\n -d ${SECRET}`, 'curl …'],
  [`az storage blob upload --account-key ${SECRET}`, 'az …'],
  [`curl https://hooks.example/${SECRET}`, 'curl …'],
  [`cd /tmp && curl -H ${SECRET}`, 'cd …'],
  [`"/opt/my tools/curl" -H ${SECRET}`, '…'],
  [`\n  set -e\n  curl -H ${SECRET}`, 'set …\ncurl …'],
  [`./backup.sh ${SECRET}`, './backup.sh …'],
  [`KEY=${SECRET} ./backup.sh`, './backup.sh …'],
])('hides the arguments of %j in a message that was copied without its error', (command, kept) => {
  const error = new Error(`Backup: Command failed: ${command}\nNO DISK`)
  expect(describeFailure(error).message).toBe(`Backup: Command failed: ${kept}\nNO DISK`)
  expect(loggable(error)).not.toContain(SECRET)
  expect(redact(`${error.message}\n    at file:///job.mjs:1:2`)).toContain('at file:///job.mjs')
  // Earlier versions stored such messages, and a report is redacted each time that it is shown.
  const shown = redactReport({ error: error.message })
  expect(shown.error).toBe(describeFailure(error).message)
  expect(redactReport(shown)).toEqual(shown)
})

it.each([
  ['Command failed: could not connect to server db.internal', {}],
  ['Command failed with exit code 1: no space left on device', {}],
  ['Command failed: error: unknown option --force', {}],
  ['Command failed with error 13 (Unauthorized): code=13 not authorized', {}],
  ['The command `status` is unknown', {}],
  ['Message failed at RCPT TO: 550 no such user', { command: 'RCPT TO' }],
  ['The report is empty', { pid: 1, output: [] }],
])('keeps the message %j', (message, properties) => {
  const error = Object.assign(new Error(message), properties)
  expect(describeFailure(error).message).toBe(message)
  expect(loggable(error)).toBe(error)
})

it('hides a command of several megabytes', () => {
  const cmd = `KEY=${SECRET.repeat(1e6)} backup`
  const error = Object.assign(new Error(`Command failed: ${cmd}\nNO DISK`), { cmd })
  expect(describeFailure(error).message).toBe('Command failed: …\nNO DISK')
  expect(describeFailure(error.message).message).toBe('Command failed: …')
})
