// @module-tag ecosystem
/** Every recipe that schedules a job, on any page, must run that job for a tick if copied whole. */
import { readFileSync } from 'node:fs'
import { beforeAll, describe, expect, it } from 'vitest'
import { type Block } from '../../support/docs/fences.mjs'
import { ecosystemFolder } from '../../support/package/ecosystem.ts'
import { jobHints, jobRecipes, schedulesJob } from './blocks.ts'
import { runCommands } from './commands.ts'
import { runProgram } from './program.ts'

/** Blocks that a test in test/docs runs instead. */
const DELEGATED = [
  {
    // It is a test file for Vitest.
    name: 'testWithFakeTimers',
    file: 'testing-guide.test.ts',
    test: 'passes the example for fake timers',
  },
  {
    // It only registers jobs, so it must not run a tick.
    name: 'copyJobs',
    file: 'procedures/changing-the-engine.test.ts',
    test: 'repeats no payment or tick, and keeps jobs paused',
  },
  {
    // It needs a database.
    name: 'jobOnceIn',
    file: 'once-in.test.ts',
    test: 'charges once per tick, although the reply to a commit is lost',
  },
  {
    name: 'kubernetesCronJob',
    file: 'cron.test.ts',
    test: 'the pod of the CronJob reruns its tick after a failure and after a kill',
  },
  {
    name: 'githubActionsCron',
    file: 'platforms.test.ts',
    test: 'runs the command once and logs nothing, if it starts 20 minutes late and again',
  },
]

const isCommand = ({ language }: Block): boolean => ['crontab', 'sh'].includes(language)
const hints = jobHints()
const recipes = [...jobRecipes(), ...hints]
const own = recipes.filter((block) => !DELEGATED.some(({ name }) => name === block.name))

let folder: string
beforeAll(() => {
  folder = ecosystemFolder()
})

describe('the recipes that schedule a job', () => {
  it('are found', () => {
    expect(own.filter(isCommand).length).toBeGreaterThan(0)
    expect(hints.length).toBeGreaterThan(3)
    expect(own.length).toBeGreaterThan(20)
  })

  it.each(own.filter((block) => !isCommand(block)))('$place runs a tick', async (block) => {
    expect(block.language, 'run it, or list it in DELEGATED').toMatch(/^(js|ts|typescript)$/)
    await runProgram(block.code, folder)
  })

  it.each(own.filter(isCommand))('$place runs a tick', { tags: ['posix'] }, runCommands)

  it.each(DELEGATED)('leave $name to $file', ({ name, file, test }) => {
    expect(recipes.filter((block) => block.name === name)).toHaveLength(1)
    expect(readFileSync(new URL(`../${file}`, import.meta.url), 'utf8')).toContain(`('${test}'`)
  })
})

describe('the check', () => {
  const PAYROLL = `
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const holdfast = await connect('redis://localhost:6379')
const job = schedule(holdfast, 'payroll', { cron: '0 9 * * FRI' }, () => {})
`
  const ENDED = 'ended before "payroll" ran'

  it('passes a program that keeps running', async () => {
    const jobs = await runProgram(PAYROLL, folder)
    expect(jobs).toEqual([{ name: 'payroll', ticks: ['2027-01-08T09:00:00.000Z'] }])
  })

  it.each([
    ['disposes of its instance', PAYROLL.replace('const holdfast', 'await using holdfast'), ENDED],
    ['disposes of its job', PAYROLL.replace('const job', 'await using job'), ENDED],
    ['closes after a minute', `${PAYROLL}setTimeout(() => holdfast.close(), 60_000)`, ENDED],
    [
      'runs its job only on request',
      `${PAYROLL}await holdfast.runJob('payroll')\nawait holdfast.close()`,
      ENDED,
    ],
    ['has a job that throws', PAYROLL.replace('() => {}', '() => pay()'), 'pay is not defined'],
    [
      'never starts its second job',
      `${PAYROLL}export const start = () => schedule(holdfast, 'b', { everyMs: 1000 }, () => {})`,
      'did not start each job',
    ],
  ])('fails a program that %s', async (_, code, problem) => {
    await expect(runProgram(code, folder)).rejects.toThrow(problem)
  })

  it.each([
    ["0 3 * * * holdfast run --cron '0 2 * * *' a -- ./report.sh", 'repeats the schedule'],
    [
      "0 2 * * * holdfast run --cron '0 2 * * *' --timezone UTC a -c 'exit 0; ./report.sh'",
      'runs for a tick',
    ],
  ])('fails the crontab line %s', { tags: ['posix'] }, async (code, problem) => {
    await expect(runCommands({ language: 'crontab', code })).rejects.toThrow(problem)
  })

  it.each([
    ['ts', 'scheduleEach<Row>(holdfast)', true],
    ['js', 'runTick(holdfast)', true],
    ['js', "import { schedule as every } from 'holdfast/schedule'", true],
    ['', "@Scheduled('a')", true],
    ['yaml', 'args: [run, --cron, "@daily"]', true],
    ['ts', 'nextTicks(row) // as in schedule()', false],
  ])('tells whether the %j block %j schedules a job', (language, code, expected) => {
    expect(schedulesJob({ language, code })).toBe(expected)
  })
})
