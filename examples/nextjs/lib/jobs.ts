import { schedule } from 'holdfast/schedule'
import { holdfast } from './holdfast'
import { shutDownNextOnSignal } from './shutdown'

export function startJobs(): void {
  const options = { cron: '*/2 * * * * *', maxHoldMs: 3_600_000 }
  schedule(holdfast, 'report', options, ({ tick, lease }) => {
    lease.assertHeld() // before each write
    console.log(`report for tick ${tick.toISOString()}`)
  })

  // Without this variable, Next.js exits on SIGTERM without waiting for a running job.
  if (process.env['NEXT_MANUAL_SIG_HANDLE']) shutDownNextOnSignal(holdfast)
}
