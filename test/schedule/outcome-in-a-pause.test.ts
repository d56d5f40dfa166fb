// @module-tag postgresql
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it, vi } from 'vitest'
import { startPostgres } from '../support/servers/postgres.ts'
import { until } from '../support/until.ts'

it('does not repeat a run that succeeds while PostgreSQL is down', {
  timeout: 120_000,
}, async () => {
  using _ = vi.spyOn(process, 'emitWarning').mockReturnValue()
  await using stack = new AsyncDisposableStack()
  const server = stack.use(await startPostgres())
  const crash = Promise.withResolvers<void>()
  const attempts: number[] = []
  const options = { manual: true, retries: 1, retryDelayMs: 0, onError() {} } as const
  for (let replica = 0; replica < 4; replica++) {
    schedule(stack.use(await connect(server.url)), 'bill', options, ({ attempt }) => {
      attempts.push(attempt)
      return crash.promise
    })
  }
  const operator = stack.use(await connect(server.url, { requestTimeoutMs: 60_000 }))
  await until(() => operator.job('bill'), { what: 'the job', timeoutMs: 30_000 })
  await operator.runJob('bill', { timeoutMs: 0 })
  await until(() => attempts.length > 0, { what: 'the run', timeoutMs: 30_000 })

  await server.stop('crash')
  crash.resolve()
  await server.start()

  const outcome = async () => (await operator.job('bill'))?.runs.at(-1)?.outcome
  const firstEnd = await until(
    async () => {
      const seen = await outcome()
      return seen !== 'running' && seen
    },
    { what: 'the outcome', timeoutMs: 90_000, everyMs: 10 },
  )
  expect(firstEnd).toBe('succeeded')
  expect(attempts).toEqual([1])
})
