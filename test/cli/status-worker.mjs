// Holds the mutex `outer`. After a line on stdin, it also waits for `inner`.
import { once } from 'node:events'
import { connect } from 'holdfast'

const [outer, inner, onDeadlock] = process.argv.slice(2)
const options = { ttlMs: 120_000, requestTimeoutMs: 30_000, recordCallSite: true, onDeadlock }
const holdfast = await connect(process.env.HOLDFAST_URL, options)
const outcome = await holdfast
  .mutex(outer)
  .run(async () => {
    console.log('holding')
    await once(process.stdin, 'data')
    return await holdfast.mutex(inner).run(() => 'done')
  })
  .catch((error) => error.name)
console.log(`outcome ${outcome}`)
await holdfast.close()
