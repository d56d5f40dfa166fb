import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, createHoldfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { readPage } from '../support/docs/blocks.mjs'
import { excerpt } from '../support/docs/prose.ts'
import { JobCluster, warningsOf } from '../support/jobs/jobs.ts'
import { root } from '../support/package/packed.ts'
import { freePort } from '../support/servers/ports.ts'
import { importRecipe } from './recipe.ts'
import { finish } from './simulated-recipe.ts'

it('spreads the retries of every recipe over more than 20 s', () => {
  const sources = ['README*.md', 'docs/{guides,reference}/*.md', 'examples/**/*.{md,mjs,ts}']
  const ignore = ['**/dist', 'docs/guides/upgrading.md']
  const recipes = findFiles(root, sources, ignore).flatMap((file) => {
    const text = readFileSync(join(root, file), 'utf8').replaceAll('_', '')
    return [...text.matchAll(/\bretries: (\d+)(?:,\s+retryDelayMs: (\d+))?/g)].map(
      ([, retries, delayMs = 0]) => ({ file, totalMs: Number(retries) * Number(delayMs) }),
    )
  })
  expect(recipes.length).toBeGreaterThan(5)
  expect(recipes.filter(({ totalMs }) => totalMs <= 20_000)).toEqual([])
})

it.each([10, 3000])('starts ten calls a second if a reply takes %i ms', async (replyMs) => {
  const { limitRate } = await importRecipe('rateLimit')
  const cluster = new JobCluster()
  const warnings: string[] = []
  const starts: number[] = []
  const call = () => {
    starts.push(cluster.clock.now())
    return cluster.work(replyMs)
  }
  const machines = [1, 2, 3].map(() => warningsOf(cluster.machine(), warnings))
  const calls = machines.flatMap((one) => Array.from({ length: 20 }, () => limitRate(one, call)))
  await finish(cluster, Promise.all(calls))

  const inSecondFrom = (from: number) => starts.filter((at) => at >= from && at < from + 1000)
  expect(Math.max(...starts.map((from) => inSecondFrom(from).length))).toBe(10)
  expect([0, 1, 2, 3, 4, 5].map((second) => inSecondFrom(second * 1000).length)).toEqual(
    Array(6).fill(10),
  )
  expect(warnings).toEqual([])
})

it('sends one email per user and hour', async () => {
  const { notify } = await importRecipe('oncePerPeriod')
  const cluster = new JobCluster()
  const sent: string[] = []
  for (let minute = 0; minute < 120; minute += 7) {
    for (const user of ['a', 'b']) {
      await notify(cluster.machine(), user, async () => void sent.push(`${user}${minute}`))
    }
    await cluster.clock.advance(7 * 60_000)
  }
  expect(sent).toEqual(['a0', 'b0', 'a63', 'b63'])
})

it('rebuilds twice for ten changes, and sees the last', async () => {
  const { rebuildSoon } = await importRecipe('rebuildAfterChange')
  const cluster = new JobCluster()
  const seen: number[] = []
  let changes = 0
  const rebuild = () => cluster.work(seen.push(changes) * 2000)
  while (changes < 10) {
    changes++
    void rebuildSoon(cluster.machine(), rebuild)
    await cluster.clock.advance(100)
  }
  await cluster.clock.advance(10_000)
  expect(seen).toEqual([1, 10])
})

it('removes a job without a warning', async () => {
  const guide = readPage('docs/guides/operating-jobs.md')
  const method = excerpt(guide, /call `holdfast\.(\w+)\('report'\)`/) as 'retireJob'
  const cluster = new JobCluster()
  const warnings: string[] = []
  const holdfast = warningsOf(cluster.machine(), warnings)
  const job = schedule(holdfast, 'report', { everyMs: 60_000 }, () => {})
  await cluster.clock.advance(90_000)
  await job.stop()
  expect(await holdfast.jobs()).toHaveLength(1)
  await Promise.all([holdfast[method]('report'), cluster.clock.advance(180_000)])
  expect([await holdfast.jobs(), warnings]).toEqual([[], []])
})

it('responds to a locked route with 200, 409 during another export, and 503 in an outage', async () => {
  const { exportRoute } = await importRecipe('exportRoute')
  await using holdfast = await connect('memory:')
  const statusOf = async (user: string, instance = holdfast): Promise<number> =>
    (await exportRoute(instance, user, async () => 'report')).status
  await holdfast.mutex('export:ann').run(async () => {
    expect([await statusOf('ann'), await statusOf('bob')]).toEqual([409, 200])
  })
  expect(await statusOf('ann')).toBe(200)

  const url = `redis://127.0.0.1:${await freePort()}`
  await using unreachable = createHoldfast({ url, requestTimeoutMs: 50 })
  expect(await statusOf('ann', unreachable)).toBe(503)
})
