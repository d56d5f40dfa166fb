// @module-tag posix
import { readdirSync } from 'node:fs'
import { connect } from 'holdfast'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { COMMAND_SPECS } from '../../src/cli/specs/index.ts'
import { CliSandbox, main, until } from './support.ts'

const UNSET = { HOLDFAST_URL: undefined }

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const cli = (line: string, env: NodeJS.ProcessEnv = UNSET) =>
  sandbox.holdfast(line.split(' '), env).end()

const LINES = [
  'run a -- touch ran',
  'elect a -- touch ran',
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

it('covers every command that connects', () => {
  const names = COMMAND_SPECS.filter(({ options }) => options.some(({ name }) => name === 'url'))
    .map(({ name }) => name)
    // Without a URL, the demo uses a temporary file.
    .filter((name) => name !== 'demo')
  expect(new Set(LINES.map((line) => line.split(' ')[0]))).toEqual(new Set(names))
})

function expectNothingCreated(): void {
  expect([...readdirSync(sandbox.folder), ...readdirSync(sandbox.state)]).toEqual([])
}

it.each(LINES)('refuses %s without a URL, and creates nothing', async (line) => {
  const { code, out, err } = await cli(line)
  expect([code, out]).toEqual([64, ''])
  expect(err).toMatch(/^holdfast \w+: there is no URL\. Set HOLDFAST_URL .* sqlite: .*\.env.*\n$/)
  expectNothingCreated()
})

it.each([
  'run a --namespace=shop -- touch ran',
  'run a -q -n -E0 -- touch ran',
  'elect a --again -- touch ran',
  'status --check',
  'list --names --prefix=shop',
  'watch --key-prefix=shop',
  'jobs --problems',
  'jobs --pause a --yes',
  'recovery end --yes',
  'bench --connect-timeout=1s',
])('refuses %s as one line of JSON', async (line) => {
  const [command] = line.split(' ')
  const { code, out, err } = await cli(line.replace(' ', ' --json '))
  expect([code, out]).toEqual([64, ''])
  const message = expect.stringMatching(/^there is no URL.* sqlite: /)
  expect(JSON.parse(err)).toEqual({ type: 'error', command, exitCode: 64, message })
  expectNothingCreated()
})

it.each([
  ['run a -- touch ran', ''],
  ['run a -- touch ran', ' ""\n'],
  ['run a --url= -- touch ran', 'sqlite:'],
])('refuses the empty URL of %s with HOLDFAST_URL=%j', async (line, HOLDFAST_URL) => {
  const err = expect.stringMatching(/is empty\. .* sqlite: /)
  expect(await cli(line, { HOLDFAST_URL })).toMatchObject({ code: 64, out: '', err })
  expectNothingCreated()
})

it.each([
  'demo --try --processes=1 --task-ms=1',
  'run --help',
  'completion bash',
  'postgres schema',
  'postgres once-in-schema',
  'mysql schema',
  'mysql once-in-schema',
])('needs no URL for %s', async (line) => {
  expect(await cli(line)).toMatchObject({ code: 0, err: '' })
  expectNothingCreated()
})

it('completes no name without a URL, and prints no error', async () => {
  const script = `holdfast() { "${process.execPath}" "${main}" "$@"; }
    eval "$(holdfast completion bash)"
    try() { COMP_WORDS=(holdfast "$@"); COMP_CWORD=$#; _holdfast; echo "[\${COMPREPLY[*]}]"; }
    try show ''; try jobs --pause ''; try jobs --defer-family ''; try run --non`
  const result = await sandbox.run('bash', ['--norc', '-c', script], UNSET).end()
  expect(result).toMatchObject({ out: '[]\n[]\n[]\n[--nonblock]\n', err: '' })
  expectNothingCreated()
})

it("opens this user's file with sqlite:, without a warning in production", async () => {
  const env = { HOLDFAST_URL: 'sqlite:', NODE_ENV: 'production' }
  await using holdfast = await connect(`sqlite:${sandbox.state}/holdfast/locks.db`)
  const holder = sandbox.holdfast(['run', 'a', '-c', 'echo held; cat'], env)
  await until(() => holder.out !== '', { what: 'the command to run' })
  expect(await holdfast.mutex('a').tryAcquire()).toBeNull()
  expect(await cli('run a -n --url=sqlite: -- touch ran')).toMatchObject({ code: 1 })
  holder.child.stdin?.end()
  expect(await holder.end()).toMatchObject({ code: 0, err: '' })
  expect(await cli('status --check', env)).toMatchObject({ code: 0, err: '' })
})

it.each(['--url=sqlite:', '--url=sqlite: --namespace=shop'])(
  'passes %s on to a nested command',
  async (flags) => {
    const nested = [process.execPath, main, 'list', '--names']
    const run = sandbox.holdfast(['run', 'a', ...flags.split(' '), '--', ...nested], UNSET)
    expect(await run.end()).toMatchObject({ code: 0, out: 'a\n', err: '' })
  },
)

it('refuses a nested run that has lost the URL, as under sudo', async () => {
  const nested = `unset HOLDFAST_URL; "${process.execPath}" "${main}" run b -- touch ran`
  const run = sandbox.holdfast(['run', 'a', '--url=sqlite:', '-c', nested], UNSET)
  expect(await run.end()).toMatchObject({ code: 64, err: expect.stringContaining('no URL') })
  expect(sandbox.has('ran')).toBe(false)
})
