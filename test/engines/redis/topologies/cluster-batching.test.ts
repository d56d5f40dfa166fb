// @module-tag redis
import type { Holdfast } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { queueEntry, tryAcquire } from '../../../../src/testing/contract/steps.ts'
import { endContention } from '../../../support/clients/holdfasts.ts'
import { type RunningCluster, startCluster } from '../../../support/servers/cluster.ts'
import { callsPerLock, open } from '../routing-support.ts'

const NAMES = Array.from({ length: 20 }, (_, index) => `order:${index}`)

describe('a Cluster with a hash tag in the prefix', () => {
  let cluster: RunningCluster
  let url: string
  beforeAll(async () => {
    cluster = await startCluster()
    url = cluster.url.replace('redis:', 'redis+cluster:')
  })
  afterAll(() => cluster.stop())

  async function startMigration(prefix: string) {
    const source = await cluster.primaryOf(prefix)
    const target = (await cluster.primaries()).find(({ id }) => id !== source.id)!
    return { target, migration: await cluster.migrate(await cluster.slotOf(prefix), target) }
  }

  async function tryAll({ engine }: Holdfast, names: readonly string[]): Promise<string[]> {
    const statuses = await Promise.all(names.map((name) => tryAcquire(engine, queueEntry(name))))
    return statuses.map(({ state }) => state)
  }

  it('runs free locks in batches of the cheap script', async () => {
    await using holdfast = await open(url, { prefix: '{cheap}:' })
    const { server } = await cluster.primaryOf('{cheap}:')
    expect(await callsPerLock(holdfast, server)).toBeLessThan(0.2)
    // The general script runs EXISTS twice per lock, and the cheap one once per batch.
    expect(await callsPerLock(holdfast, server, 'exists')).toBeLessThan(0.5)
  })

  it('keeps locks exclusive if a batch is redirected after resharding', async () => {
    const prefix = '{moved}:'
    await using holder = await open(url, { prefix })
    await using stale = await open(url, { prefix })
    expect(await tryAll(holder, NAMES)).toEqual(NAMES.map(() => 'held'))
    await endContention(stale.engine)
    const { target, migration } = await startMigration(prefix)
    await migration.moveKeys()
    await migration.finish()
    const free = NAMES.map((name) => `free:${name}`)
    expect(await tryAll(stale, free)).toEqual(free.map(() => 'held'))
    expect(await tryAll(holder, free)).toEqual(free.map(() => 'absent'))
    expect(await tryAll(stale, NAMES)).toEqual(NAMES.map(() => 'absent'))
    expect(await callsPerLock(stale, target.server, 'exists')).toBeLessThan(0.5)
  })
})
