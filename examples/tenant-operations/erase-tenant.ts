// Deletes what Holdfast stores about a tenant whose row you have deleted.
// Read docs/guides/operating-tenants.md before you run it.
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'

export async function eraseTenant(holdfast: Holdfast, id: string) {
  if (!id) throw new Error('The id is missing.')
  const name = `report:${id}`
  const deadline = Date.now() + 600_000
  for (;;) {
    const job = await holdfast.job(name)
    if (job?.deferredAt !== undefined) throw new Error('Resume the family first.')
    if (job === null || job.offSince !== undefined) break
    if (Date.now() > deadline) throw new Error('The job is still on or running.')
    await sleep(5000)
  }
  // A worker that has yet to switch the row off would store an empty history again.
  await sleep(60_000)
  // A pause outlives the history. Now that the job is off, resuming it starts nothing.
  await holdfast.resumeJob(name)
  const { status } = await holdfast.retireJob(name)
  if (status === 'scheduled') throw new Error('A worker still lists the row.')
}
