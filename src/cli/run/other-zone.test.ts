import { expect, it, onTestFinished, vi } from 'vitest'
import { connect } from '../../index.ts'
import { runTick } from '../../schedule/index.ts'
import { findRunInOtherZone } from './other-zone.ts'
import type { Session } from './session.ts'

const due = new Date(Date.now() - 120_000)
const cron = `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`

/** A machine further east has run the tick, and the next read fails. */
async function findAfterFailedRead(deadline: number) {
  const holdfast = await connect('memory:')
  onTestFinished(() => holdfast.close())
  await runTick(holdfast, 'backup', { cron, timezone: 'Africa/Lagos' }, () => {})
  vi.spyOn(holdfast, 'job').mockRejectedValueOnce(new Error('connection reset'))
  const signals = { abortSignal: new AbortController().signal }
  const outages = { onFailure: () => {}, onSuccess: () => {} }
  const session = { holdfast, signals, outages } as unknown as Session
  return await findRunInOtherZone(session, 'backup', { cron, timezone: 'UTC' }, deadline)
}

it('retries a failed read instead of repeating the run', async () => {
  const found = await findAfterFailedRead(Number.POSITIVE_INFINITY)
  expect(found).toMatchObject({ timezone: 'Africa/Lagos', run: { outcome: 'succeeded' } })
})

it('rejects if the history is still unknown at the deadline', async () => {
  await expect(findAfterFailedRead(0)).rejects.toThrow('connection reset')
})
