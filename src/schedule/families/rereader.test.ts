import { beforeEach, describe, expect, it } from 'vitest'
import { JobCluster } from '../../../test/support/jobs/jobs.ts'
import { HOUR, MINUTE } from '../../../test/support/jobs/tenants.ts'
import type { Runner } from '../loop/runner.ts'
import { familySettings } from '../options/options.ts'
import { batchesUntil } from './batches.ts'
import { Lister } from './lister.ts'
import { RESTORE_MS } from './record-watch.ts'
import { Rereader } from './rereader.ts'

const REFRESH_MS = 10_000
const LIST_MS = 500

let cluster: JobCluster
let runners: Map<string, Runner>
let woken: number[]
let rereader: Rereader
beforeEach(() => {
  cluster = new JobCluster()
  runners = new Map()
  woken = []
  const { runtime } = cluster.observer
  const settings = familySettings('r', { list: () => [], refreshMs: REFRESH_MS })
  const lister = new Lister(runtime, settings, runtime.stopping)
  lister.durationMs = LIST_MS
  const host = { runtime, settings, lister, onLoss: () => {} }
  rereader = new Rereader(host, runners, batchesUntil(runtime.stopping, runtime.clock))
})

function addRows(count: number): void {
  for (let row = 0; row < count; row++) {
    const runner: Pick<Runner, 'wake'> = { wake: () => void woken.push(row) }
    runners.set(`${row}`, runner as Runner)
  }
}

const until = (time: number) => cluster.clock.advance(time - cluster.clock.now())

/** The rows that read their records because `method` is called at `time`. */
async function readsAt(time: number, method: 'readDue' | 'onLoss'): Promise<number[]> {
  await until(time)
  rereader[method]()
  await cluster.clock.advance(0)
  return woken.splice(0)
}

describe('the rotation', () => {
  it('reads each row of a small family once a minute, at even intervals', async () => {
    addRows(3)
    expect(await readsAt(19_999, 'readDue')).toEqual([])
    expect(await readsAt(20_000, 'readDue')).toEqual([0])
    expect(await readsAt(80_000, 'readDue')).toEqual([1, 2, 0])
  })

  it('reads 20 rows a minute of a large family, and no more after a suspension', async () => {
    addRows(50)
    expect(await readsAt(MINUTE, 'readDue')).toHaveLength(20)
    expect(await readsAt(HOUR, 'readDue')).toHaveLength(20)
  })
})

describe('data loss', () => {
  it('makes every row read its record, at most once per refreshMs', async () => {
    addRows(3)
    expect(await readsAt(1000, 'onLoss')).toEqual([0, 1, 2])
    expect(await readsAt(1000 + REFRESH_MS - 1, 'onLoss')).toEqual([])
    expect(await readsAt(1000 + REFRESH_MS, 'onLoss')).toEqual([0, 1, 2])
  })

  it('makes every row read once more, after other processes have had time to restore it', async () => {
    // The rotation does not reach a single row within the first minute.
    addRows(1)
    await readsAt(1000, 'onLoss')
    const restoredAt = 1000 + REFRESH_MS + LIST_MS + 2 * RESTORE_MS
    expect(await readsAt(restoredAt - 1, 'readDue')).toEqual([])
    expect(await readsAt(restoredAt, 'readDue')).toEqual([0])
    expect(await readsAt(restoredAt + REFRESH_MS, 'readDue')).toEqual([])
  })
})

it('makes every row read its record after retryFamily, at most once per 2 ms per row', async () => {
  addRows(3)
  expect(rereader.onRetried()).toBe(true)
  await until(5)
  expect(rereader.onRetried()).toBe(false)
  await until(6)
  expect(woken.splice(0)).toEqual([0, 1, 2])
  expect(rereader.onRetried()).toBe(true)
  await until(7)
  expect(woken).toEqual([0, 1, 2])
})
