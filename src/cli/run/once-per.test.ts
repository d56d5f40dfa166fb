import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { captureStreams } from '../../../test/support/captured-streams.ts'
import { runCli } from '../dispatcher.ts'

async function cli(...args: string[]) {
  // Without a URL, a line that got as far as connecting would fail with another message.
  const io = captureStreams({})
  return { code: await runCli(args, io), ...io.read() }
}

async function replacementOf(...args: string[]): Promise<string | undefined> {
  const { code, out, err } = await cli('run', ...args)
  expect({ code, out }).toEqual({ code: 64, out: '' })
  return /: holdfast run (.*)\n$/.exec(err)?.[1]
}

it('says that nothing ran, and asks for the expression of the crontab line', async () => {
  const { err } = await cli('run', '--once-per', '1h', 'backup', '--', './backup.sh')
  expect(err).toMatch(/^holdfast run: --once-per was removed, so the command did not run\./)
  expect(err).toMatch(/crontab line.*not one derived from the period/)
  expect(err).toMatch(/time zone.*--timezone/)
  expect(err).toMatch(/--min-hold.*quorum/)
})

it('offers --min-hold for an interval that cron cannot express', async () => {
  const { code, err } = await cli('run', '--url=sqlite:', '--cron=*/90 * * * *', 'a', '--', 'true')
  expect([code, err]).toEqual([64, expect.stringContaining('interval instead. See --min-hold.')])
})

it.each([
  ['--once-per 1h backup -- ./backup.sh', 'backup -- ./backup.sh'],
  ['backup --once-per=1h -c ./backup.sh', 'backup -c ./backup.sh'],
  ['--once-per=soon a -- true', 'a -- true'],
  [
    '-qE9 --ttl=1m --once-per=1d --retry-failed a -- true',
    '--quiet --conflict-exit-code 9 --ttl 1m --retry-failed a -- true',
  ],
  ['--once-per=1d --label=-x -- -a -- true', '--label=-x -- -a -- true'],
  ['--once-per=1d -n --min-hold 20h a -- true', 'a -- true'],
])('rewrites %s', async (line, rest) => {
  expect(await replacementOf(...line.split(' '))).toBe(`--cron '<expression>' ${rest}`)
})

it('names the options that it has left out', async () => {
  const { err } = await cli('run', '--once-per=1d', '-n', '--min-hold=1h', 'a', '--', 'true')
  expect(err).toContain('--cron does not take --nonblock or --min-hold.')
})

it.each(['--capacity=3', '-s', '-e'])('offers no line that would drop %s', async (flag) => {
  const { code, err } = await cli('run', '--once-per=1d', flag, 'a', '--', 'true')
  expect([code, err]).toEqual([64, expect.stringContaining('--min-hold <half the period>')])
  expect(err).not.toContain('The new line')
})

it('keeps an expression that the line already has', async () => {
  const line = await replacementOf('--once-per=1d', '--cron=0 3 * * *', 'a', '--', 'true')
  expect(line).toBe("--cron '0 3 * * *' a -- true")
})

it('quotes each word for the shell', { tags: ['posix'] }, async () => {
  const words = ['--prefix', '', '--label', '$HOME *', "Ann's report; daily", '--', './$x']
  const line = await replacementOf('--once-per=1d', ...words)
  const printed = execFileSync('sh', ['-c', `printf '%s\\n' ${line}`], { encoding: 'utf8' })
  expect(printed.split('\n')).toEqual(['--cron', '<expression>', ...words, ''])
})

it.each([
  [['--url=redis://:hunter2@db', 'a', '--', 'true'], "--url 'redis://…' a -- true"],
  [['redis://:hunter2@db', '--', 'true'], "'redis://…' -- true"],
  [['a', '--', 'upload', 'hunter2'], 'a -- upload …'],
  [['a', '--', 'upload hunter2'], "a -- 'upload …'"],
  [['a', '-c', 'TOKEN=hunter2 upload hunter2'], "a -c 'TOKEN=…'"],
])('shows no password of %j', async (args, rest) => {
  expect(await replacementOf('--once-per=1d', ...args)).toBe(`--cron '<expression>' ${rest}`)
})

it("leaves the flag alone among the command's arguments", async () => {
  const { err } = await cli('run', 'a', '--', 'other', '--once-per=1h')
  expect(err).toContain('there is no URL')
})

it.each([
  'run --help',
  'jobs --help',
  'status --help',
  'run --once-pre=1h a -- true',
  'completion bash',
  'completion zsh',
  'completion fish',
])('does not offer the flag in %s', async (line) => {
  const { out, err } = await cli(...line.split(' '))
  expect(out + err).toContain('holdfast')
  expect(out + err).not.toMatch(/once-?per/i)
})
