/** Schedules a job with default options, and prints each tick that it runs. */
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const holdfast = await connect(process.argv[2] as string, { requestTimeoutMs: 30_000 })
process.once('SIGTERM', () => void holdfast.close({ finishMs: 30_000 }))
schedule(holdfast, 'job', { everyMs: 10_000 }, ({ tick }) => console.log(`ran ${tick.getTime()}`))
console.log('started')
