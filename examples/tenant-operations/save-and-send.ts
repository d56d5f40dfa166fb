// Saves a row in a worker, and requests a run of its job as soon as possible.
import type { Holdfast } from 'holdfast'
import type { ScheduleEachHandle } from 'holdfast/schedule'

export async function saveAndSend(
  holdfast: Holdfast,
  reports: ScheduleEachHandle,
  id: string,
  save: () => Promise<void>,
) {
  await save()
  const result = await holdfast.runJob(`report:${id}`)
  if (result.status !== 'unknown') return result
  await reports.refresh()
  return await holdfast.runJob(`report:${id}`)
}
