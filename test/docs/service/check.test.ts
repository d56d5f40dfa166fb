/** The limits of the check in "Going to production", against the guides' recipes. */
import { scheduleEach } from 'holdfast/schedule'
import { expect, it, vi } from 'vitest'
import { durationOption, parseArguments } from '../../../src/cli/common/arguments/arguments.ts'
import { longHoldOption } from '../../../src/cli/common/arguments/long-hold.ts'
import { STATUS } from '../../../src/cli/specs/locks.ts'
import { codeOf } from '../../support/docs/blocks.mjs'
import { JobCluster } from '../../support/jobs/jobs.ts'
import { watch } from '../../support/simulation/rig.ts'
import { importRecipe } from '../recipe.ts'
import { evaluate, slowWork } from './simulated-service.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS

const WORDS = codeOf('productionMonitor').trim().split(' ')
const FLAGS = parseArguments(STATUS, WORDS.slice(WORDS.indexOf('status') + 1))
const LIMITS = {
  longHoldMs: longHoldOption(FLAGS),
  longWaitMs: durationOption(FLAGS, 'long-wait'),
}

/** Checks every five minutes, and resolves to the problems and the locks that it saw. */
async function monitor({ clock, observer }: JobCluster, forMs: number) {
  const [titles, names] = [new Set<string>(), new Set<string>()]
  for (const end = clock.now() + forMs; clock.now() < end;) {
    await clock.advance(5 * MINUTE_MS)
    const { problems, locks } = await observer.status(LIMITS)
    for (const { title } of problems) titles.add(title)
    for (const { name } of locks) names.add(name)
  }
  return { problems: [...titles], locks: [...names].sort() }
}

it('passes for the service, a leader, tenants and a minimum hold', async () => {
  const cluster = new JobCluster()
  cluster.offsetMs = Date.parse('2027-01-05T02:00Z')
  const createServer = vi.fn().mockReturnValue({ listen() {} })
  const [report, exporting] = [slowWork(cluster, 35 * MINUTE_MS), slowWork(cluster, MINUTE_MS)]
  const fetch = (url: string) => (url.endsWith('/exports') ? exporting() : report())
  await evaluate('productionService', cluster.machine(), { createServer, fetch })
  const request = () => {
    watch(createServer.mock.lastCall?.[0]({}, { end() {} }))
    cluster.clock.setTimer(request, 45_000)
  }
  request()
  const quiet = { console: { log() {} }, scheduleEach, sleep: () => cluster.work(HOUR_MS) }
  for (const name of ['leaderElection', 'leaderElection', 'firstTenantJob']) {
    await evaluate(name, cluster.machine(), quiet)
  }
  const { notify } = await importRecipe('oncePerPeriod')
  await notify(cluster.machine(), 'ann', () => {})

  expect(await monitor(cluster, 1.5 * HOUR_MS)).toEqual({
    problems: [],
    locks: expect.arrayContaining(['export', 'lock:email:ann', 'relay', 'report']),
  })
  expect(report).toHaveResolvedTimes(1)
})

it('passes for a healthy queue of 14 s, which fails the default', async () => {
  const cluster = new JobCluster()
  const mutex = cluster.machine().mutex('m', { timeoutMs: MINUTE_MS })
  for (let call = 0; call < 15; call++) watch(mutex.run(() => cluster.work(1000)))
  await cluster.clock.advance(13_500)
  expect((await cluster.observer.status()).problems).toMatchObject([{ title: 'Moving queue' }])
  expect((await cluster.observer.status(LIMITS)).problems).toEqual([])
})

it('fails for a route that hangs without maxHoldMs, although no call waits', async () => {
  const cluster = new JobCluster()
  const { exportRoute } = await importRecipe('exportRoute', { ', { maxHoldMs: 600_000 }': '' })
  watch(exportRoute(cluster.machine(), 'ann', () => new Promise(() => {})))
  expect(await monitor(cluster, HOUR_MS + 5 * MINUTE_MS)).toMatchObject({ problems: ['Long hold'] })
})
