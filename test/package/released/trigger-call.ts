/** Makes one call of `runTick`, as an external trigger does, and prints its outcome. */
import { connect } from 'holdfast'
import { runTick } from 'holdfast/schedule'

const [url, name, everyMs] = process.argv.slice(2) as [string, string, string]
const holdfast = await connect(url, { requestTimeoutMs: 30_000 })
const outcome = await runTick(holdfast, name, { everyMs: Number(everyMs) }, () => {})
console.log(JSON.stringify(outcome))
await holdfast.close()
