/**
 * Writes to an HTTP API that checks the fencing token. Start `http-api-server.mjs`, then run:
 *
 *   node examples/fencing/pause.mjs http-api.mjs redis://localhost:6379 http://127.0.0.1:8080
 */
import { setTimeout as work } from 'node:timers/promises'
import { connect } from 'holdfast'

const [url = 'redis://localhost:6379', api = 'http://127.0.0.1:8080'] = process.argv.slice(2)
const name = process.env.NAME ?? 'this process'

const holdfast = await connect(url)

/** Resolves to whether the write was accepted. */
async function write(body, fence) {
  const response = await fetch(`${api}/reports/daily`, {
    method: 'PUT',
    headers: { 'x-fence': String(fence) },
    body,
    signal: AbortSignal.timeout(10_000),
  })
  if (response.status === 409) return false
  if (!response.ok) throw new Error(`the API returned ${response.status}`)
  return true
}

await holdfast
  .mutex('report:daily')
  .run(
    async ({ fence }) => {
      console.log(`holding, fence ${fence}`)
      await work(1500)
      // Checking the lease is not enough: the process could be suspended right after the check.
      const written = await write(`by ${name}`, fence)
      console.log(written ? `written, fence ${fence}` : `refused, fence ${fence} is stale`)
    },
    { ttlMs: 1000 },
  )
  .catch((error) => console.log(`error: ${error.code}`))

const report = await fetch(`${api}/reports/daily`)
console.log(`the API says: ${await report.text()}`)
await holdfast.close()
