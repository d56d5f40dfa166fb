import { constants } from 'node:os'
import { EXIT } from './errors/exit.ts'
import { OutputMonitor } from './output-monitor.ts'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** One Ctrl-C can arrive twice: from the terminal, and forwarded by npm. */
const DUPLICATE_WINDOW_MS = 500

/** Aborts `signal` on a termination signal or a closed stdout, with the exit code as its reason. */
export function watchInterrupts(stdout: NodeJS.WriteStream): {
  signal: AbortSignal
  dispose: () => void
} {
  const controller = new AbortController()
  let firstAtMs: number | undefined
  const interrupt = (name: NodeJS.Signals): void => {
    const nowMs = performance.now()
    firstAtMs ??= nowMs
    controller.abort(EXIT.signal + constants.signals[name])
    // A second request from the user skips the graceful shutdown.
    const isRepeat = nowMs - firstAtMs > DUPLICATE_WINDOW_MS
    if (isRepeat && (name === 'SIGINT' || name === 'SIGTERM'))
      process.exit(controller.signal.reason)
  }
  for (const name of SIGNALS) process.on(name, interrupt)
  const monitor = new OutputMonitor(stdout)
  monitor.signal.addEventListener('abort', () => interrupt('SIGPIPE'))
  const dispose = (): void => {
    for (const name of SIGNALS) process.off(name, interrupt)
    monitor.close()
  }
  return { signal: controller.signal, dispose }
}
