import { expect, it, vi } from 'vitest'
import type { QueueEntry } from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'
import { queueEntry } from '../../../testing/contract/steps.ts'
import { renewOnOwnShards } from './renewals.ts'

const HELD = { state: 'held', fence: 1, deadline: 0 } as const
const ABSENT = { state: 'absent' } as const

/** Renews three locks, of which the batch finds only the first. */
async function renewWith(alone: () => typeof HELD | typeof ABSENT) {
  const shards = { mayMisroute: (a: string, b: string) => a !== b, markSharded: vi.fn() }
  const entries = ['a', 'b', 'c'].map((name) => queueEntry(name))
  const renew = async (batch: readonly QueueEntry[]) =>
    batch.length > 1 ? [HELD, ABSENT, ABSENT] : [alone()]
  const statuses = await renewOnOwnShards(entries, shards, renew)
  return { states: statuses.map(({ state }) => state), marks: shards.markSharded.mock.calls.length }
}

it('reports sharding once per batch, since each report delays the next probe', async () => {
  expect(await renewWith(() => HELD)).toEqual({ states: ['held', 'held', 'held'], marks: 1 })
})

it('does not report sharding if the entries are absent on their own shards too', async () => {
  expect(await renewWith(() => ABSENT)).toEqual({ states: ['held', 'absent', 'absent'], marks: 0 })
})

it('does not report a lease as lost if its second renewal fails', async () => {
  const fail = (): never => {
    const details = { engine: 'redis', operation: 'renew', problem: 'no reply' }
    throw new EngineError({ ...details, outcome: 'unknown', transient: true })
  }
  expect(await renewWith(fail)).toEqual({ states: ['held', 'unknown', 'unknown'], marks: 0 })
})
