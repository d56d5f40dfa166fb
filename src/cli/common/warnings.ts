import { DEADLOCK_WARNING_ADVICE, INTERRUPTED_ADVICE } from '../../core/contract/errors.ts'
import { redact } from '../../core/status/redact.ts'

/** The code of warnings about unknown URL options. `diagnose()` does not report these. */
export const UNKNOWN_OPTION = 'unknown-option'

/** The codes of warnings that report a lost or repeated run. Each is a new incident. */
export const LOST_WORK: ReadonlySet<string | undefined> = new Set([
  'job-trigger',
  'job-conflict',
  'job-interrupted',
  'job-overrun',
  'job-missed',
])

let pending: Promise<unknown> = Promise.resolve()

/** Replaces all warning listeners. Node's own warnings are dropped: users cannot act on them. */
export function onWarning(listener: (message: string, code: string | undefined) => void): void {
  process.removeAllListeners('warning')
  process.on('warning', ({ name, message, code }: NodeJS.ErrnoException) => {
    if (name === 'HoldfastWarning') listener(message, code)
  })
}

/** Like `onWarning`, but once a day per warning and `scope`, so frequent jobs do not flood logs. */
export function onWarningDaily(
  scope: string,
  listener: (message: string, code?: string) => void,
  job = '',
): void {
  onWarning((message, code) => {
    if (code === 'recovering') return listener(message, code)
    if (LOST_WORK.has(code)) {
      return listener(
        message.replace(INTERRUPTED_ADVICE, 'To repeat a killed run, use --retry-failed.'),
        code,
      )
    }
    // Each deadlock is a new incident. The library's advice is for API users.
    if (code === 'deadlock') {
      return listener(
        redact(
          message.replace(DEADLOCK_WARNING_ADVICE, 'Nest locks in the same order everywhere.'),
        ),
      )
    }
    const delivery = import('./warning-throttle.ts').then(({ shouldLogWarning }) => {
      // Prefer the code, since messages contain changing numbers. Unknown options share one code.
      const key = code === undefined || code === UNKNOWN_OPTION ? message : code
      // One job's mistyped expression must not hide another's.
      const subject = code === 'job-timing' ? `${scope} ${job}` : scope
      if (shouldLogWarning(`${key} ${subject}`)) listener(message)
    })
    pending = Promise.all([pending, delivery])
  })
}

/** Resolves when every warning so far has been delivered or suppressed. */
export async function flushWarnings(): Promise<void> {
  // Node delivers a warning on the next tick.
  await new Promise((resolve) => process.nextTick(resolve))
  await pending
}
