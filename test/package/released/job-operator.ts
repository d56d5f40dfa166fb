/** Pauses and resumes jobs, which rewrites the shared record, and prints the status. */
import { connect } from 'holdfast'

const [url = '', ...names] = process.argv.slice(2)
const holdfast = await connect(url, { ttlMs: 60_000, requestTimeoutMs: 30_000 })
const results = []
for (const name of names) {
  results.push(await holdfast.pauseJob(name), await holdfast.resumeJob(name))
}
const { problems } = await holdfast.status()
const jobs = (await holdfast.jobs()).map(({ name }) => name)
console.log(JSON.stringify({ results, problems, jobs }))
await holdfast.close()
