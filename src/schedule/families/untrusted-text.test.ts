import { type ScheduleEachOptions, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'

type Rows = ScheduleEachOptions<{ id: string; cron: string; timezone?: string }>['list']

const cron = '* * * * *'

/** Runs a family for one tick, and returns the warnings that a logger would receive. */
async function runFamily(list: Rows, job = () => {}) {
  const emitted = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => emitted.mockRestore())
  const cluster = new JobCluster()
  const family = scheduleEach(cluster.machine(), 'report', { list }, job)
  await cluster.clock.advance(90_000)
  await Promise.all([family.stop(), cluster.clock.advance(1000)])
  return { cluster, log: emitted.mock.calls.map(([text, options]) => [options?.code, text]) }
}

describe.each([
  ['line breaks', '\r\n'],
  ['a terminal escape', '\u001b[2J'],
  ['C1 controls', '\u0085\u009b2J'],
  ['Unicode line separators', '\u2028\u2029'],
  ['bidirectional overrides', '\u202e\u2066'],
])('text with %s', (_, characters) => {
  const text = `before${characters}after`
  const escaped = expect.stringMatching(/^[ -~]*before\\[ -~]+after[ -~]*$/)
  const fail = (): never => {
    throw new Error(text)
  }

  it.each<[string, Rows]>([
    ['the id of an invalid row', () => [{ id: text, cron: 'never' }]],
    ['a cron expression', () => [{ id: 'a', cron: text }]],
    ['a time zone', () => [{ id: 'a', cron, timezone: text }]],
    ['an error of list', fail],
  ])('is logged escaped as %s', async (_, list) => {
    expect((await runFamily(list)).log).toEqual([['job-list', escaped]])
  })

  it('is logged escaped as the id and error of a failed job, and stored unchanged', async () => {
    const { cluster, log } = await runFamily(() => [{ id: text, cron }], fail)
    expect(log).toEqual([['job-failed', escaped]])
    expect(await cluster.report()).toMatchObject({
      name: `report:${text}`,
      runs: [{ failure: { message: text } }],
    })
  })
})
