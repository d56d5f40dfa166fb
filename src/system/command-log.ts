import { debuglog } from 'node:util'
import { readEnv } from './env.ts'
import { monotonicMs } from './timers.ts'
import { isWorkers } from './workers.ts'

const log = debuglog('holdfast')

/** Whether `NODE_DEBUG` includes `holdfast`. Check it before calling `logCommand`. */
export const isLogging: boolean =
  // Workers enable every debug log.
  isWorkers ? /\bholdfast\b/i.test(readEnv('NODE_DEBUG') ?? '') : log.enabled

export interface LoggedCommand {
  readonly engine: string
  readonly operation: string
  readonly lock: string | undefined
  /** The name of the server-side script or function, if any. */
  readonly script?: string
}

/**
 * Logs a command, its server and its duration once it settles. Arguments are omitted because they
 * may contain secrets.
 */
export async function logCommand(
  { engine, operation, lock, script }: LoggedCommand,
  reply: Promise<unknown>,
): Promise<void> {
  const sentAt = monotonicMs()
  const fields = [engine, operation]
  if (lock !== undefined) fields.push(JSON.stringify(lock))
  if (script !== undefined) fields.push(`(${script})`)
  try {
    const { server } = ((await reply) ?? {}) as { server?: unknown }
    if (typeof server === 'string' && server !== '') fields.push(`by ${server}`)
  } catch (error) {
    fields.push(`failed with ${error instanceof Error ? error.name : 'an unknown error'}`)
  }
  log('%s after %s ms', fields.join(' '), (monotonicMs() - sentAt).toFixed(2))
}
