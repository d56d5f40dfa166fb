// @module-tag redis
import { openRedis } from 'holdfast/redis'
import { expect, it, onTestFinished } from 'vitest'
import { queueEntry, tryAcquire } from '../../../../src/testing/contract/steps.ts'
import { startReplica, startServer } from '../../../support/servers/servers.ts'

it('reports a failed recovery check with the operation and lock of each call that shared it', async () => {
  await using primary = await startServer()
  await using replica = await startReplica(primary)
  const engine = await openRedis(replica.url, { afterFailover: 'wait', commandTimeoutMs: 10_000 })
  onTestFinished(() => engine.close())
  const results = await Promise.allSettled([
    tryAcquire(engine, queueEntry('a')),
    tryAcquire(engine, queueEntry('b')),
    engine.release(queueEntry('c')),
    // It awaits the recovery check in flight, and would then start its own.
    engine.recovery?.(),
  ])
  const errors = results.map((result) => (result.status === 'rejected' ? result.reason : result))
  expect(errors.map(({ operation, lock, message }) => [operation, lock, message])).toEqual([
    ['acquire', 'a', expect.stringMatching(/^acquire of lock "a" failed on redis: .*READONLY/)],
    ['acquire', 'b', expect.stringMatching(/^acquire of lock "b" failed on redis: .*READONLY/)],
    ['release', 'c', expect.stringMatching(/^release of lock "c" failed on redis: .*READONLY/)],
    ['recovery', undefined, expect.stringMatching(/^recovery failed on redis: .*READONLY/)],
  ])
  for (const error of errors) expect(error).toMatchObject({ outcome: 'none', transient: true })
})

it('names no lock in the failed recovery check of a renewal for several locks', async () => {
  await using primary = await startServer()
  await using replica = await startReplica(primary)
  const engine = await openRedis(replica.url, { afterFailover: 'wait', commandTimeoutMs: 10_000 })
  onTestFinished(() => engine.close())
  await expect(engine.renew([queueEntry('a'), queueEntry('b')])).rejects.toMatchObject({
    message: expect.stringMatching(/^renew failed on redis: .*READONLY/),
  })
  await expect(engine.renew([queueEntry('a')])).rejects.toMatchObject({ lock: 'a' })
})
