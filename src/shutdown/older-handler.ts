import type { ShutdownSettings } from './options.ts'
import { attempt, report } from './report.ts'

/**
 * If a copy of version 0.7.0 has installed the signal handler, it would ignore `onDrain`. It closes
 * its servers at the same moment and waits for them, so this passes the hook as a server.
 */
export function forOlderHandler(settings: ShutdownSettings): ShutdownSettings {
  const { servers, onDrain } = settings
  if (onDrain === undefined) return settings
  const server = {
    listening: true,
    close: (callback?: () => void): unknown => drain(onDrain).then(callback),
    prependListener: (): void => undefined,
    listenerCount: (): number => 0,
  }
  return { ...settings, servers: [...servers, server] }
}

/** That handler gives up on a server without a message. */
async function drain(onDrain: () => unknown): Promise<void> {
  const onExit = (): void => {
    report('onDrain did not finish before the exit. Shorten its work, or raise finishMs.')
    process.exitCode ||= 1
  }
  process.once('exit', onExit)
  await attempt('onDrain', onDrain)
  process.off('exit', onExit)
}
