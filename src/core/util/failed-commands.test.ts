// @module-tag posix
import { exec, execFile, execFileSync, execSync } from 'node:child_process'
import { promisify } from 'node:util'
import { runTick } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import { loggable } from '../../system/loggable.ts'
import { describeFailure, summarizeError } from '../jobs/failure.ts'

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
    'a cause as JSON',
    () =>
      rethrow(
        (cause) => new Error(JSON.stringify(cause, ['cmd']), { cause }),
        failing(`"${SECRET}"`),
      ),
    '{"cmd":"echo …"}: Command',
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

it('logs the stack frames, and output that the message lacks', async () => {
  const error = await errorOf(() => reject('The upload failed', { cmd: UPLOAD, stderr: 'NO DISK' }))
  expect(loggable(error)).toMatch(/^Error: The upload failed\nNO DISK\n +at .*failed-commands/)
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
  [`./backup.sh ${SECRET}`, './backup.sh …'],
  [`KEY=${SECRET} ./backup.sh`, './backup.sh …'],
])('hides the arguments of %j in a message that was copied without its error', (command, kept) => {
  const error = new Error(`Backup: Command failed: ${command}\nNO DISK`)
  expect(describeFailure(error).message).toBe(`Backup: Command failed: ${kept}\nNO DISK`)
  expect(loggable(error)).not.toContain(SECRET)
})

it.each([
  ['Command failed: could not connect to server db.internal', {}],
  ['Command failed with exit code 1: no space left on device', {}],
  ['Command failed: error: unknown option --force', {}],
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
  expect(describeFailure(error.message).message).toBe('Command failed: …\nNO DISK')
})
