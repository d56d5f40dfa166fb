import type { AcquireOptions, Holdfast, Lease } from '../../index.ts'
import { parseArguments, stringOption } from '../common/arguments.ts'
import { resolveUrl } from '../common/connection.ts'
import { usageError } from '../common/exit.ts'
import { acquireLease } from '../run/acquire.ts'
import { executeWithLock } from '../run/execute.ts'
import { type LockMode, readConflictCodes, readLockMode, readRunOptions } from '../run/options.ts'
import { runSession } from '../run/session.ts'
import { RUN } from '../specs/run.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** `holdfast run`: runs a command while holding a lock. */
export async function run(args: readonly string[], { env }: CommandStreams): Promise<number> {
  const parsed = parseArguments(RUN, args)
  const url = resolveUrl(parsed, env)
  const options = readRunOptions(RUN, parsed)
  const mode = readLockMode(parsed)
  const codes = readConflictCodes(parsed)
  const once = stringOption(parsed, 'once-per') !== undefined
  const nonblock = once || parsed.options['nonblock'] === true
  if (nonblock && options.timeoutMs !== undefined) {
    throw usageError(`--${once ? 'once-per' : 'nonblock'} and --wait exclude each other.`)
  }
  const timeoutMs = nonblock ? 0 : options.timeoutMs
  const refusedCode = once ? codes.once : nonblock ? codes.conflict : codes.timeout
  const request = { ...options, timeoutMs, refusedCode }
  const { name, deadline } = options
  const sessionOptions = { command: RUN.name, url, env, lock: name, deadline }
  return await runSession(parsed, sessionOptions, async (session) => {
    const acquire = () =>
      acquireLease(session, request, (acquireOptions) =>
        acquireInMode(session.holdfast, name, mode, acquireOptions),
      )
    const outcome = await executeWithLock(session, options, acquire)
    return outcome?.code ?? refusedCode
  })
}

async function acquireInMode(
  holdfast: Holdfast,
  name: string,
  mode: LockMode,
  options: AcquireOptions,
): Promise<Lease> {
  switch (mode.kind) {
    case 'mutex':
      return await holdfast.mutex(name).acquire(options)
    case 'read':
      return await holdfast.readWriteLock(name).read.acquire(options)
    case 'write':
      return await holdfast.readWriteLock(name).write.acquire(options)
    case 'semaphore': {
      const { capacity, permits } = mode
      return await holdfast.semaphore(name, { capacity }).acquire({ ...options, permits })
    }
    default:
      return mode satisfies never
  }
}
