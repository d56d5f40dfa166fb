/**
 * Limits the concurrency and rate of API calls across all processes. A semaphore bounds the calls
 * in flight, and `minHoldMs` keeps each permit for a full period, even after a shorter call. Start
 * several:
 *
 *   node examples/rate/calls.mjs redis://localhost:6379 http://127.0.0.1:8080 20
 */
import { connect } from 'holdfast'

const [url = 'redis://localhost:6379', api = 'http://127.0.0.1:8080', count = '20'] =
  process.argv.slice(2)

const holdfast = await connect(url)
// At most 4 at a time, and 4 in each period. A hung call is aborted after 10 s.
const calls = holdfast.semaphore('api', { capacity: 4, minHoldMs: 500, maxHoldMs: 10_000 })

const answers = await Promise.all(
  Array.from({ length: Number(count) }, async (_, index) => {
    return await calls.run(
      async ({ signal }) => (await fetch(`${api}/${index}`, { signal })).status,
    )
  }),
)
console.log(`${answers.filter((status) => status === 200).length} of ${count} calls returned 200`)
await holdfast.close()
