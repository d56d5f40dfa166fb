/** Acquires a lock for the owner "ann", prints the fencing token, and closes on SIGTERM. */
import { connect } from 'holdfast'

const [url, name] = process.argv.slice(2)
const holdfast = await connect(url, { commandTimeoutMs: 20_000, requestTimeoutMs: 30_000 })
const keepAlive = setInterval(() => {}, 1000)
process.once('SIGTERM', () => void holdfast.close().then(() => clearInterval(keepAlive)))
const { fence } = await holdfast.mutex(name).ownedBy('ann').acquire({ ttlMs: 3_600_000 })
console.log(String(fence))
