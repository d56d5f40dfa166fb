/**
 * An S3 object that rejects stale writes. Its metadata stores the fencing token, and a conditional
 * write ensures that it has not changed since it was read. Start `s3-store.mjs`, then run:
 *
 *   node examples/fencing/pause.mjs s3-object.mjs redis://localhost:6379 http://127.0.0.1:9000
 */
import { setTimeout as work } from 'node:timers/promises'
import { connect } from 'holdfast'

const [url = 'redis://localhost:6379', store = 'http://127.0.0.1:9000'] = process.argv.slice(2)
const name = process.env.NAME ?? 'this process'
const object = `${store}/reports/daily.json`

const holdfast = await connect(url)

/** Resolves to whether the write was accepted. */
async function write(report, fence) {
  for (;;) {
    const found = await fetch(object, { method: 'HEAD', signal: AbortSignal.timeout(10_000) })
    if (!found.ok && found.status !== 404) throw new Error(`HEAD returned ${found.status}`)
    const seen = Number(found.headers.get('x-amz-meta-fence') ?? 0)
    if (fence < seen) return false
    const condition = found.ok
      ? { 'if-match': found.headers.get('etag') }
      : { 'if-none-match': '*' }
    const put = await fetch(object, {
      method: 'PUT',
      headers: { ...condition, 'x-amz-meta-fence': String(fence) },
      // The ETag is a hash of the body, so include the token to make it differ between writers.
      body: JSON.stringify({ report, fence }),
      signal: AbortSignal.timeout(10_000),
    })
    if (put.ok) return true
    // Retry if the object was changed or deleted after the HEAD request.
    if (![404, 409, 412].includes(put.status)) throw new Error(`PUT returned ${put.status}`)
  }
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

const { report } = await (await fetch(object)).json()
console.log(`the object says: ${report}`)
await holdfast.close()
