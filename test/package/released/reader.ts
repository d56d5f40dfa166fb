// Prints what a later version has stored at the given URL, as after a rollback.
import { connect } from 'holdfast'

const holdfast = await connect(process.argv[2] ?? '', { requestTimeoutMs: 30_000 })
const result = await holdfast.once('payment', () => 'charged again', { fingerprint: 'order 7' })
const document = holdfast.mutex('document')
const isLocked = (await document.ownedBy('bob').tryAcquire()) === null
const fence = (await document.ownedBy('ann').extend())?.fence
const jobs = (await holdfast.jobs()).map(({ name, runs }) => ({ name, runs }))
console.log(JSON.stringify({ result, isLocked, fence, jobs }))
await holdfast.close()
