// @module-tag posix
import { afterEach, beforeEach, expect, it } from 'vitest'
import { COMMAND_SPECS } from '../../src/cli/specs/index.ts'
import { CliSandbox, until } from './support.ts'

const PRODUCTION = { NODE_ENV: 'production' }

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const cli = (line: string, env = {}) => sandbox.holdfast(line.split(' '), env).end()

const LINES = [
  'run a -- true',
  'elect a -- true',
  'status',
  'list',
  'show a',
  'watch',
  'jobs',
  'ui',
  'release a --force --yes',
  'recovery',
  'doctor',
  'bench --seconds=1',
]

it('covers every command that falls back to the default file', () => {
  const names = COMMAND_SPECS.filter(({ options }) => options.some(({ name }) => name === 'url'))
    .map(({ name }) => name)
    // Without a URL, the demo uses a temporary file.
    .filter((name) => name !== 'demo')
  expect(new Set(LINES.map((line) => line.split(' ')[0]))).toEqual(new Set(names))
})

it.each(LINES)('warns once in production: %s', async (line) => {
  const run = sandbox.holdfast(line.split(' '), PRODUCTION)
  if (line === 'ui' || line === 'watch') {
    await until(() => run.err !== '', { what: 'the warning' })
    run.kill('SIGTERM')
  }
  const { out, err } = await run.end()
  expect(err.match(/warning: this command got no URL in production/g)).toHaveLength(1)
  expect(err).toContain(`default SQLite file (${sandbox.state}/holdfast/locks.db)`)
  expect(err).toMatch(/HOLDFAST_URL.*\.env/)
  expect(out).not.toContain('in production')
})

it('warns at every run in production, even if a flag adds a setting', async () => {
  for (const _ of [1, 2]) {
    const { code, out, err } = await cli('run a --json --namespace=shop -- echo ran', PRODUCTION)
    expect([code, out]).toEqual([0, 'ran\n'])
    const warnings = err.split('\n').filter((line) => line.includes('"warning"'))
    expect(warnings.map((line) => JSON.parse(line))).toMatchObject([{ code: 'unset-url' }])
  }
})

it('warns once per call of a job in production', async () => {
  for (const expected of [/job "a" has no URL/, /no URL in production/]) {
    const { err } = await cli('run a --once-per=1d -- true', PRODUCTION)
    expect(err.match(/warning: .*/g)).toEqual([expect.stringMatching(expected)])
  }
})

it.each([
  ['run a -- true', {}],
  ['status', {}],
  ['run a -q -- true', PRODUCTION],
  ['run a --url=sqlite: -- true', PRODUCTION],
  ['run a -- true', { ...PRODUCTION, HOLDFAST_URL: 'sqlite:' }],
  ['status --check', { ...PRODUCTION, HOLDFAST_URL: 'sqlite:' }],
  ['demo --try --processes=1 --task-ms=1', PRODUCTION],
])('stays silent: %s with %j', async (line, env) => {
  // The check fails if the file does not exist.
  if (line === 'status --check') await cli('run a -- true')
  expect(await cli(line, env)).toMatchObject({ code: 0, err: '' })
})

it.each(['status --check', 'jobs --problems', 'doctor'])(
  '%s --json always warns, and keeps its output and exit code',
  async (line) => {
    await cli('run a -- true')
    const chosen = await cli(`${line} --json --url=sqlite:`)
    expect(chosen).toMatchObject({ code: 0, err: '' })
    const { code, out, err } = await cli(`${line} --json`)
    expect([code, out.replaceAll(/\d/g, '')]).toEqual([0, chosen.out.replaceAll(/\d/g, '')])
    expect(JSON.parse(err)).toEqual({
      type: 'warning',
      command: line.split(' ')[0],
      code: 'unset-url',
      message: expect.stringMatching(/got no URL, so it uses this user's default SQLite file/),
    })
  },
)

it('doctor says in its verdict that it checked only the default file', async () => {
  const { code, out, err } = await cli('doctor --namespace=shop')
  expect([code, err]).toEqual([0, ''])
  expect(out.replaceAll(/\s+/g, ' ')).toMatch(
    /No URL is set, so doctor checked only .* HOLDFAST_URL .* No problems found\. $/,
  )
  expect((await cli('doctor --url=sqlite:')).out).toMatch(/\n\nNo problems found\.\n$/)
})
