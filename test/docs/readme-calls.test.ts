/** The outcomes of the README's everyday calls, on several simulated machines. */
import { runInThisContext } from 'node:vm'
import { AcquireTimeoutError, type Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { describe, expect, it, vi } from 'vitest'
import { codeOf } from '../support/docs/blocks.mjs'
import { sectionAt } from '../support/docs/prose.ts'
import { JobCluster, warningsOf } from '../support/jobs/jobs.ts'
import { readmeCall, readmeRow } from './readme-code.ts'
import { importRecipe } from './recipe.ts'
import { finish } from './simulated-recipe.ts'

const MINUTE_MS = 60_000
const DAY_MS = 86_400_000

/** Runs code as the body of an async function, with the given variables. */
function run(code: string, variables: object): Promise<unknown> {
  const body = code.replaceAll(/^import .*/gm, '')
  return runInThisContext(`async ({ ${Object.keys(variables).join()} }) => {${body}\n}`)(variables)
}

it('times out behind a hung holder with the named error, and frees the lock after a minute', async () => {
  const cluster = new JobCluster()
  const save = (saveInvoice: (fence: number, signal: AbortSignal) => unknown) =>
    run(codeOf('readmeWait'), { holdfast: warningsOf(cluster.machine(), []), saveInvoice })
  const signals: AbortSignal[] = []
  void save((_, signal) => new Promise(() => signals.push(signal)))
  await cluster.clock.advance(100)

  const next = vi.fn()
  await expect(finish(cluster, save(next), 5100)).rejects.toThrow(AcquireTimeoutError)
  expect(sectionAt('README.md#what-you-can-do')).toContain(`\`${AcquireTimeoutError.name}\``)
  expect([signals[0]?.aborted, next.mock.calls.length]).toEqual([false, 0])

  await cluster.clock.advance(MINUTE_MS)
  await finish(cluster, save(next))
  expect([signals[0]?.aborted, next.mock.calls.length]).toEqual([true, 1])
})

it("doubles the wait between a job's retries, up to ten minutes", async () => {
  const cluster = new JobCluster()
  cluster.offsetMs = Date.parse('2030-01-01T02:29:00Z')
  const starts: number[] = []
  await run(codeOf('readmeSchedule'), {
    holdfast: warningsOf(cluster.machine(), []),
    schedule,
    shutDownOnSignal() {},
    sendReport() {
      starts.push(Math.round(cluster.clock.now() / MINUTE_MS))
      throw new Error('no reply')
    },
  })
  await cluster.clock.advance(60 * MINUTE_MS)
  expect(starts).toEqual([1, 2, 4, 8, 16, 26])
})

it('keeps a receipt for a week', async () => {
  const cluster = new JobCluster()
  const charges: number[] = []
  for (let day = 0; day <= 8; day += 2) {
    const charge = () => charges.push(day)
    const variables = { holdfast: cluster.machine(), order: { id: 7 }, charge }
    await finish(cluster, run(codeOf('readmeOnce'), variables))
    await cluster.clock.advance(2 * DAY_MS)
  }
  expect(charges).toEqual([0, 8])
})

describe.each<[string, () => Promise<(holdfast: Holdfast, call: () => unknown) => unknown>]>([
  [
    'README',
    async () => (holdfast, call) => run(readmeCall('minHoldMs'), { holdfast, callApi: call }),
  ],
  ['guide', async () => (await importRecipe('rateLimit')).limitRate],
])('the rate limit of the %s', (_, load) => {
  it.each([10, 3000])('starts ten calls a second if a reply takes %i ms', async (replyMs) => {
    const limit = await load()
    const cluster = new JobCluster()
    const warnings: string[] = []
    const starts: number[] = []
    const call = () => {
      starts.push(cluster.clock.now())
      return cluster.work(replyMs)
    }
    const machines = [1, 2, 3].map(() => warningsOf(cluster.machine(), warnings))
    const calls = machines.flatMap((one) => Array.from({ length: 20 }, () => limit(one, call)))
    await finish(cluster, Promise.all(calls))

    const inSecondFrom = (from: number) => starts.filter((at) => at >= from && at < from + 1000)
    expect(Math.max(...starts.map((from) => inSecondFrom(from).length))).toBe(10)
    expect([0, 1, 2, 3, 4, 5].map((second) => inSecondFrom(second * 1000).length)).toEqual(
      Array(6).fill(10),
    )
    expect(warnings).toEqual([])
  })
})

it('refreshes a token once, and gives it to every caller', async () => {
  const cluster = new JobCluster()
  let token: string | null = null
  let refreshes = 0
  async function refreshAndStore() {
    await cluster.work(2000)
    token = `token ${++refreshes}`
    return token
  }
  const calls = [1, 2, 3].map(() =>
    run(`return ${readmeRow('getOrCreate')}`, {
      holdfast: cluster.machine(),
      readToken: () => token,
      refreshAndStore,
    }),
  )
  expect(await finish(cluster, Promise.all(calls))).toEqual(Array(3).fill('token 1'))
})

it('keeps a document for its owner across machines, until it is released or expires', async () => {
  const cluster = new JobCluster()
  const request = (userId: string, method = 'tryAcquire') => {
    const code = `return ${readmeRow('ownedBy').replace('tryAcquire', method)}`
    const call = method === 'release' ? code.replace(/release\(.*/, 'release()') : code
    return finish(cluster, run(call, { holdfast: cluster.machine(), userId }))
  }
  expect(await request('ann')).not.toBeNull()
  await cluster.clock.advance(9 * MINUTE_MS)
  expect(await request('ann', 'extend')).not.toBeNull()
  await cluster.clock.advance(9 * MINUTE_MS)
  expect(await request('bob')).toBeNull()
  expect(await request('ann', 'release')).toBe(true)
  expect(await request('bob')).not.toBeNull()
  await cluster.clock.advance(11 * MINUTE_MS)
  expect(await request('ann')).not.toBeNull()
})
