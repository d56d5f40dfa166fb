import { scheduleEach } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { JobCluster, warningsOf } from '../../../test/support/jobs/jobs.ts'

it('logs ten lines for 100 interrupted rows of a family, and still logs another family', async () => {
  const cluster = new JobCluster()
  const warnings: string[] = []
  const killed = warningsOf(cluster.machine({ plan: [{ fromMs: 61_000, refuse: 1 }] }), [])
  const survivor = warningsOf(cluster.machine(), warnings)
  const families = Object.entries({ report: 100, invoice: 1 }).map(([name, length]) => {
    const list = () => Array.from({ length }, (_, id) => ({ id, cron: '1 0 * * *' }))
    return { name, options: { list, concurrency: length } }
  })
  for (const { name, options } of families) {
    scheduleEach(killed, name, options, () => new Promise(() => {}))
  }
  await cluster.clock.advance(61_000)
  for (const { name, options } of families) scheduleEach(survivor, name, options, () => {})
  await cluster.clock.advance(60_000)

  const outcomes = (await cluster.observer.jobs()).map(({ runs }) => runs[0]?.outcome)
  expect(outcomes).toEqual(Array(101).fill('interrupted'))
  const logged = warnings.map((text) => /^job-interrupted: The run of job "(\w+):/.exec(text)?.[1])
  expect(logged.map(String).sort()).toEqual(['invoice', ...Array(10).fill('report')])
})
