// Whether a family still has work that is due, waiting or running.
// Read docs/guides/operating-tenants.md before you run it.
import type { Holdfast } from 'holdfast'

export async function hasBacklog(holdfast: Holdfast, family: string) {
  const jobs = await holdfast.jobs({ prefix: `${family}:` })
  if (jobs.length === 0) throw new Error(`The family ${family} has no jobs. Check its name.`)
  return jobs.some((job) => {
    if (job.family !== family || job.paused) return false
    const isDue = job.nextTick !== null && job.nextTick <= job.checkedAt
    const waiting = job.requested.length + job.pendingRetries.length
    return isDue || waiting > 0 || job.runs[0]?.outcome === 'running'
  })
}
