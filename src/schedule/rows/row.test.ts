import { expect, it } from 'vitest'
import { historyOf } from '../../../test/support/job-history.ts'
import { REFRESH_MS, singleRow } from '../../../test/support/single-row.ts'
import { MANUAL_TIMING } from '../../core/jobs/history.ts'

it('warns of differing lists only if a write switches the row on again', () => {
  const { t, row } = singleRow()
  const stored = historyOf([])
  const off = { since: 1000, timing: stored.schedule }
  const fields = { family: 'r', graceMs: 0, listedAt: 1000 + REFRESH_MS, off }
  const before = historyOf([], { schedule: MANUAL_TIMING, row: fields })
  row.onWrite(before, before, 0)
  expect(t.warnings).toEqual([])
  row.onWrite(before, stored, 0)
  expect(t.warnings).toEqual([expect.stringMatching(/^job-conflict/)])
})
