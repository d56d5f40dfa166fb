/** Runs jobs whose command line has a password. Prints the error that the application receives. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { connect } from '../../dist/index.mjs'
import { runTick, schedule, scheduleEach } from '../../dist/schedule/index.mjs'

const holdfast = await connect(process.env.HOLDFAST_URL, { ttlMs: 120_000 })
const DAY_MS = 86_400_000

// `false` ignores its arguments, and Node puts them in the error's message.
const dump = () => promisify(execFile)('false', ['mysqldump', '-uroot', '-pS3cret', 'shop'])
const print = (name) => (error) => console.log(name, error.message.trim())

async function wrapped() {
  const cause = new AggregateError([await dump().catch((error) => error)], 'PGPASSWORD=S3cret')
  const error = new Error('the backup failed', { cause })
  error.stack += '\n    at load (https://cdn.example/job.js?token=S3cret)'
  throw error
}

const timing = { everyMs: 1000 }
await runTick(holdfast, 'tick', { everyMs: DAY_MS, startDeadlineMs: DAY_MS }, dump).catch(
  print('tick'),
)
schedule(holdfast, 'handled', { ...timing, onError: print('handled') }, dump)
schedule(holdfast, 'logged', timing, dump)
schedule(holdfast, 'wrapped', timing, wrapped)
scheduleEach(holdfast, 'rows', { list: () => [{ id: 1, ...timing }] }, dump)
scheduleEach(holdfast, 'unlisted', { list: dump }, () => {})
process.stdin.resume().on('end', () => void holdfast.close())
