/** Applies a control to a job, if one is given, and prints its status and the reports of all jobs. */
import { connect } from 'holdfast'

const [url = '', namespace = '', control, name = ''] = process.argv.slice(2)
const holdfast = await connect(url, { namespace, ttlMs: 60_000, requestTimeoutMs: 30_000 })

async function apply(): Promise<{ status: string } | undefined> {
  if (control === 'pause') return await holdfast.pauseJob(name)
  return control === 'run' ? await holdfast.runJob(name, { timeoutMs: 500 }) : undefined
}

const status = (await apply())?.status
const jobs = (await holdfast.jobs()).map((job) => ({ ...job, checkedAt: 0 }))
console.log(JSON.stringify({ status, jobs }))
await holdfast.close()
