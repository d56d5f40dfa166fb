import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { connect } from 'holdfast'
import { expect, onTestFinished } from 'vitest'
import { CliSandbox, main } from '../../cli/support.ts'
import { type Block } from '../../support/docs/fences.mjs'

/** The reader's programs. Each records the tick for which it runs. */
const PROGRAMS = ['bin/pg_dump', 'srv/report.sh', 'report.sh', 'backup.sh']
const FOLDERS = ['var/backups']
/** A line can start only these real programs. */
const TOOLS = ['sh', 'bash', 'date', 'gzip']

function install(sandbox: CliSandbox): void {
  const script = (path: string, text: string): void => {
    mkdirSync(dirname(sandbox.file(path)), { recursive: true })
    writeFileSync(sandbox.file(path), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  }
  for (const path of PROGRAMS) script(path, `echo "$HOLDFAST_TICK" >> "${sandbox.file('ticks')}"`)
  for (const folder of ['bin', 'node_modules/.bin']) {
    script(`${folder}/holdfast`, `exec "${process.execPath}" "${main}" "$@"`)
  }
  script('etc/holdfast.sh', '# The sandbox sets PATH and HOLDFAST_URL.')
  for (const tool of TOOLS) symlinkSync(join('/bin', tool), sandbox.file(`bin/${tool}`))
  for (const path of FOLDERS) mkdirSync(sandbox.file(path), { recursive: true })
}

/** The command that cron gives to the shell, which ends at the first unescaped `%`. */
function commandOfCrontab(line: string): string {
  const [, trigger, command = ''] = /^(@\w+|(?:\S+\s+){4}\S+)\s+(.*)/.exec(line) ?? []
  const expression = /--cron[ =](['"]?)(.+?)\1 /.exec(command)?.[2]
  expect(expression, '--cron repeats the schedule of its line').toBe(
    trigger?.replaceAll(/\s+/g, ' '),
  )
  return command.replace(/(?<!\\)%.*/, '').replaceAll('\\%', '%')
}

/** Moves a fixed time of day to now, in UTC. In the hour before a tick, a call would count as early. */
function dueNow(line: string): string {
  const now = new Date()
  const time = `${now.getUTCMinutes()} ${now.getUTCHours()} `
  return line.replace(/(?<=--cron[ =]['"])[0-5]?\d (?:1?\d|2[0-3]) /, time)
}

/** A job's first call runs its latest tick, so the line needs no wait. */
async function runLine(line: string): Promise<void> {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  install(sandbox)
  sandbox.url = `sqlite:${join(sandbox.state, 'locks.db')}`
  const command = dueNow(line)
    .replaceAll(/\b(?:redis|valkey|postgres|mysql|mongodb)[\w+]*:\/\/[^\s'"]*/g, sandbox.url)
    .replaceAll(/(?<=[\s'"<>]|^)\/(?=[a-z])/g, `${sandbox.folder}/`)
  const shell = sandbox.run('/bin/sh', ['-c', command], { PATH: sandbox.file('bin') })
  // Cron would mail any output.
  expect(await shell.end()).toMatchObject({ code: 0, out: '', err: '' })

  await using holdfast = await connect(sandbox.url)
  const runs = (await holdfast.jobs()).flatMap((job) => job.runs)
  const tick = Date.parse(sandbox.read('ticks').trim())
  expect(runs, 'the command runs for a tick').toMatchObject([{ tick, outcome: 'succeeded' }])
}

/** Runs each `holdfast run --cron` of a crontab or shell block, with its paths in a sandbox. */
export async function runCommands({
  language,
  code,
}: Pick<Block, 'language' | 'code'>): Promise<void> {
  const isCrontab = language === 'crontab'
  const lines = (isCrontab ? code : code.replaceAll('\\\n', '')).match(/^(?!#).*--cron\b.*/gm) ?? []
  expect(lines).not.toEqual([])
  for (const line of lines) await runLine(isCrontab ? commandOfCrontab(line) : line)
}
