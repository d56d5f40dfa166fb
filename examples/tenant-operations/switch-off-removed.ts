// Switches off the jobs of rows that the query no longer returns.
// Read docs/guides/operating-tenants.md before you run it.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'
import { type ScheduleRow, scheduleEach } from 'holdfast/schedule'

type List = () => Promise<ScheduleRow[]>

export async function switchOffRemoved(holdfast: Holdfast, family: string, list: List) {
  const prefix = `${family}:`
  async function storedIds() {
    const jobs = await holdfast.jobs({ prefix })
    const on = jobs.filter((job) => job.family === family && job.offSince === undefined)
    return on.map(({ name }) => name.slice(prefix.length))
  }
  // Before the query, so that a tenant who signs up meanwhile does not count as removed.
  const removed = new Set(await storedIds())
  for (const { id } of await list()) {
    const isValid = id !== '' && ['string', 'number', 'bigint'].includes(typeof id)
    if (!isValid) throw new Error('A row has no valid id, so its job would count as removed.')
    removed.delete(String(id))
  }

  const rows = [...removed].map((id) => ({ id, cron: null }))
  const handle = scheduleEach(holdfast, family, { list: () => rows }, () => {})
  try {
    const deadline = Date.now() + 600_000
    while ((await storedIds()).some((id) => removed.has(id))) {
      if (Date.now() > deadline) throw new Error('Some removed rows are still on or running.')
      await sleep(5000)
    }
  } finally {
    await handle.stop()
  }
  return [...removed]
}
