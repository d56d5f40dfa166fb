/** The outcome of the README's `run`, on several simulated machines. */
import { runInThisContext } from 'node:vm'
import { AcquireTimeoutError } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { codeOf } from '../support/docs/blocks.mjs'
import { sectionAt } from '../support/docs/prose.ts'
import { JobCluster, warningsOf } from '../support/jobs/jobs.ts'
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
