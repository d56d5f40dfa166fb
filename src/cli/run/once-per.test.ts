import { oncePer } from 'holdfast'
import { expect, it } from 'vitest'
import { JobCluster, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { parseArguments } from '../common/arguments/arguments.ts'
import { RUN } from '../specs/run.ts'
import { runOncePer } from './once-per.ts'
import { readRunOptions } from './options.ts'
import type { Session } from './session.ts'

it.each([
  { ageMs: 599_000, history: true, flags: [], count: 1 },
  { ageMs: 599_000, history: false, flags: [], count: 1 },
  { ageMs: 200_000, history: true, flags: [], count: 0 },
  { ageMs: 599_000, history: true, flags: ['--max-hold=1h'], count: 0 },
])(
  'warns behind an unlimited run of an earlier period: %j',
  async ({ ageMs, history, flags, count }) => {
    const cluster = new JobCluster()
    void oncePer(cluster.machine().mutex('job'), 600_000, () => new Promise(() => {}), { history })
    await cluster.clock.advance(ageMs)
    const warnings: string[] = []
    const session = { holdfast: warningsOf(cluster.machine(), warnings) } as Session
    const args = parseArguments(RUN, ['--once-per=10m', ...flags, 'job', '-c', 'true'])
    await runOncePer(session, readRunOptions(RUN, args, 'sqlite:'), () =>
      Promise.resolve(undefined),
    )
    expect(warnings).toEqual(Array(count).fill(expect.stringMatching(/^job-overrun: .*skipped/)))
  },
)
