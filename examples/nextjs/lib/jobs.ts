import { schedule } from 'holdfast/schedule'
import { holdfast } from './holdfast'

export function startJobs(): void {
  schedule(holdfast, 'report', { cron: '*/2 * * * * *', maxHoldMs: 60_000 }, ({ tick }) => {
    console.log(`report for tick ${tick.toISOString()}`)
  })

  // Without this variable, Next.js exits on SIGTERM without waiting for a running job.
  if (!process.env['NEXT_MANUAL_SIG_HANDLE']) return
  const stop = (): Promise<never> => holdfast.close({ finishMs: 25_000 }).then(() => process.exit())
  process.once('SIGTERM', stop)
  process.once('SIGINT', stop)
}
