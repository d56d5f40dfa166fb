// Runs traffic.ts until SIGTERM, and prints a line for each hold.
import { traffic } from './traffic.ts'

const [url = '', log = ''] = process.argv.slice(2)
const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())
await traffic(url, log, stop.signal, (name) => console.log(`held ${name}`))
