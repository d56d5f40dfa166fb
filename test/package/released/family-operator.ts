/** Defers or resumes the family `report`, and prints the result and the deferred families. */
import { connect } from 'holdfast'

const [url = '', control] = process.argv.slice(2)
const holdfast = await connect(url, { ttlMs: 60_000, requestTimeoutMs: 30_000 })
const { status } = await holdfast[control === 'defer' ? 'deferFamily' : 'resumeFamily']('report')
const { deferredFamilies = [] } = await holdfast.status()
console.log(JSON.stringify({ status, deferred: deferredFamilies.map(({ name }) => name) }))
await holdfast.close()
