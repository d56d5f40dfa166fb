import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster, records, storeHistory, warningsOf } from '../../../test/support/jobs/jobs.ts'
import type { Holdfast } from '../holdfast.ts'

let operator: Holdfast

beforeEach(async () => {
  operator = warningsOf(new JobCluster().observer, [])
  await storeHistory(operator, 'job', {})
})

describe('forgetJob', () => {
  it('calls purge only without a record, because it would delete the tombstone', async () => {
    const purge = vi.fn().mockResolvedValue(true)
    records(operator).purge = purge
    for (const name of ['job', 'job', 'expired']) await operator.forgetJob(name)
    expect(purge.mock.calls).toMatchObject([[{ name: 'expired' }, 'job']])
  })

  it('rejects if the engine refuses to purge the history', async () => {
    records(operator).purgeReplaced = async () => false
    await expect(operator.forgetJob('job')).rejects.toMatchObject({ reason: 'refused' })
  })

  it('passes on an error that is not an engine failure', async () => {
    const bug = new TypeError('a bug')
    records(operator).purgeReplaced = () => Promise.reject(bug)
    await expect(operator.forgetJob('job')).rejects.toBe(bug)
  })
})
