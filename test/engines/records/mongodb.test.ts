// @module-tag full
// @module-tag mongodb
import { expect, it } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { until } from '../../support/until.ts'
import { LOCKS, newClient, openEngine, sharedServer } from '../mongodb/support.ts'
import { onceAcrossProcesses, RECORD, read, store } from './support.ts'

const server = sharedServer({ args: ['--setParameter=ttlMonitorSleepSecs=1'] })

onceAcrossProcesses(() => server.newUrl())

it('rewrites records of 2 MiB in which every character needs escaping', async () => {
  const url = server.newUrl()
  const engine = await openEngine(url)
  const locks = newClient(url).db().collection(LOCKS)
  const entry = queueEntry('large')
  await acquire(engine, entry)
  const isCompacted = async () => {
    if (await locks.countDocuments({ 'log.request': { $not: /"type":"write"/ } })) return true
    // If a busy server has refused the compaction, the holder's next renewal repeats it.
    await engine.renew([entry], () => {})
    return false
  }
  // Together they exceed the size limit of a document, unless the log is compacted.
  for (let sequence = 1; sequence <= 6; sequence++) {
    const value = `${sequence}`.padEnd(2 ** 21, '"')
    expect(await engine.records?.write(entry, { ...RECORD, value, sequence })).toBe(true)
    expect((await read(engine, 'large')) === value).toBe(true)
    await until(isCompacted, { what: 'compaction', timeoutMs: 30_000, everyMs: 200 })
  }
})

it('lists more large records than fit in one reply', async () => {
  const engine = await openEngine(server.newUrl())
  const names = Array.from({ length: 10 }, (_, index) => `large:${index}`)
  const value = JSON.stringify('x'.repeat(2 ** 21 - 2))
  for (const name of names) {
    const entry = queueEntry(name)
    await acquire(engine, entry)
    await engine.records?.write(entry, { ...RECORD, value })
  }
  expect(await engine.records?.list('result', { prefix: '', limit: 100 })).toEqual({ names })
})

it('lets the server delete unused locks, but not held locks or records', async () => {
  const url = server.newUrl()
  const engine = await openEngine(url, { fenceTtlMs: 1 })
  const brief = { ttlMs: 100, waitTtlMs: 100, grantTtlMs: 100 }
  await store(engine, 'record')
  await acquire(engine, queueEntry('held', { ttlMs: 600_000 }))
  // A later, shorter entry must not bring the deletion forward.
  for (const name of ['record', 'held', 'unused']) await engine.release(queueEntry(name, brief))
  const locks = newClient(url).db().collection(LOCKS)
  await until(async () => (await locks.countDocuments()) < 3, { what: 'the TTL monitor' })
  expect(await locks.distinct('_id')).toEqual(['held', 'record'])
  expect(await read(engine, 'record')).toBe(RECORD.value)
})
