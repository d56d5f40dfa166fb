/** Schedules a job whose first run fails, and prints each attempt. */
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const holdfast = await connect(process.argv[2] as string, { requestTimeoutMs: 30_000 })
let runs = 0
schedule(
  holdfast,
  process.argv[3] ?? 'job',
  { everyMs: 500, retries: 1, onError() {} },
  ({ tick, attempt }) => {
    console.log(`ran ${tick.getTime()}/${attempt}`)
    if (runs++ === 0) throw new Error('The first run fails.')
  },
)
process.once('SIGTERM', () => void holdfast.close({ finishMs: 30_000 }))
