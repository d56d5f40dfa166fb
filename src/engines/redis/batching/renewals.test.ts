import { expect, it } from 'vitest'
import type { EntryStatus, QueueEntry } from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'
import { renewInBatches } from './renewals.ts'

const entries = Array.from({ length: 1203 }, (_, at) => ({ identity: String(at) }) as QueueEntry)
const even = ({ identity }: QueueEntry): boolean => Number(identity) % 2 === 0
const held = ({ identity }: QueueEntry): EntryStatus => ({
  state: 'held',
  fence: Number(identity),
  deadline: 0,
})
const failure = new EngineError({
  engine: 'redis',
  operation: 'renew',
  outcome: 'unknown',
  transient: true,
  problem: 'no answer',
})

it('returns a status for each queue entry, and sends at most 500 in one request', async () => {
  const sizes: number[] = []
  const statuses = await renewInBatches(entries, even, async (some, group) => {
    expect(new Set(some.map(even))).toEqual(new Set([group]))
    sizes.push(some.length)
    return some.map(held)
  })
  expect(statuses).toEqual(entries.map(held))
  expect(sizes.toSorted((a, b) => a - b)).toEqual([101, 102, 500, 500])
})

it('reports the entries of a failed request as unknown', async () => {
  const statuses = await renewInBatches(entries.slice(0, 4), even, async (some, group) => {
    if (group) throw failure
    return some.map(held)
  })
  expect(statuses.map(({ state }) => state)).toEqual(['unknown', 'held', 'unknown', 'held'])
})

it('rejects if the only request fails, or on a programming error', async () => {
  const fail = async (): Promise<never> => {
    throw failure
  }
  await expect(renewInBatches(entries.slice(0, 1), even, fail)).rejects.toBe(failure)
  const mistake = new TypeError('mistake')
  const err = async (): Promise<never> => {
    throw mistake
  }
  await expect(renewInBatches(entries.slice(0, 2), even, err)).rejects.toBe(mistake)
  expect(await renewInBatches([], even, err)).toEqual([])
})

it('reports the entries of one group while another group is still pending', async () => {
  let answer: (() => void) | undefined
  const reported: number[] = []
  const renewing = renewInBatches(
    entries.slice(0, 4),
    even,
    async (some, group) => {
      if (group) await new Promise<void>((resolve) => (answer = resolve))
      return some.map(held)
    },
    (index) => reported.push(index),
  )
  await new Promise((resolve) => setImmediate(resolve))
  expect(reported).toEqual([1, 3])
  answer?.()
  await renewing
  expect(reported).toEqual([1, 3, 0, 2])
})
