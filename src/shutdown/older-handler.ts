import type { ShutdownSettings } from './options.ts'
import { attempt } from './report.ts'

/**
 * If a copy of version 0.7.0 has installed the signal handler, it would ignore `onDrain`. It closes
 * its servers at the same moment and waits for them, so this passes the hook as a server.
 */
export function forOlderHandler(settings: ShutdownSettings): ShutdownSettings {
  const { servers, onDrain } = settings
  if (onDrain === undefined) return settings
  const server = {
    listening: true,
    close: (callback?: () => void): unknown => attempt('onDrain', onDrain).then(callback),
    prependListener: (): void => undefined,
    listenerCount: (): number => 0,
  }
  return { ...settings, servers: [...servers, server] }
}
