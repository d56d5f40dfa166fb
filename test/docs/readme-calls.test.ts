/** The outcomes of the README's everyday calls, on several simulated machines. */
import { runInThisContext } from 'node:vm'
import { AcquireTimeoutError } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { codeOf } from '../support/docs/blocks.mjs'
import { sectionAt } from '../support/docs/prose.ts'
import { JobCluster, warningsOf } from '../support/jobs/jobs.ts'
import { readmeRow } from './readme-code.ts'
import { finish } from './simulated-recipe.ts'

const MINUTE_MS = 60_000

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
  expect(sectionAt('README.md#locks')).toContain(`\`${AcquireTimeoutError.name}\``)
  expect([signals[0]?.aborted, next.mock.calls.length]).toEqual([false, 0])

  await cluster.clock.advance(MINUTE_MS)
  await finish(cluster, save(next))
  expect([signals[0]?.aborted, next.mock.calls.length]).toEqual([true, 1])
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
