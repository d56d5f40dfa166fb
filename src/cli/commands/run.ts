import type { AcquireOptions, Holdfast, Lease } from '../../index.ts'
import { parse, textOf } from '../common/arguments.ts'
import { urlOf } from '../common/connection.ts'
import { usageError } from '../common/exit.ts'
import { readConflictCodes, readShare, readWish, type Share } from '../run/options.ts'
import { granted, underLease, untilStarted, withVoice } from '../run/session.ts'
import { RUN } from '../specs/run.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** Runs a command while holding a lock, and resolves to the exit code. */
export async function run(args: readonly string[], world: CommandStreams): Promise<number> {
  const parsed = parse(RUN, args)
  const url = urlOf(parsed, world.env)
  const wish = readWish(RUN, parsed)
  const share = readShare(parsed)
  const codes = readConflictCodes(parsed)
  const once = textOf(parsed, 'once-per') !== undefined
  const nonblock = once || parsed.options['nonblock'] === true
  if (nonblock && wish.timeoutMs !== undefined) {
    throw usageError(`--${once ? 'once-per' : 'nonblock'} and --wait exclude each other.`)
  }
  const timeoutMs = nonblock ? 0 : wish.timeoutMs
  const refusedCode = once ? codes.once : nonblock ? codes.conflict : codes.timeout
  const { untilMs } = wish
  return await withVoice(
    parsed,
    { command: RUN.name, url, env: world.env, lock: wish.name, untilMs },
    async (means) => {
      // That another machine has its turn is what was asked for, and no news.
      const patience = {
        ...wish,
        timeoutMs,
        refusedCode,
        isExpected: once,
      } as const
      return await untilStarted(async () => {
        const lease = await granted(means, patience, (holdfast, options) => {
          return ask(holdfast, wish.name, share, options)
        })
        if (lease === undefined) return refusedCode
        return (await underLease(lease, wish, means))?.code
      }, wish)
    },
  )
}

async function ask(
  holdfast: Holdfast,
  name: string,
  share: Share,
  options: AcquireOptions,
): Promise<Lease> {
  switch (share.kind) {
    case 'mutex':
      return await holdfast.mutex(name).acquire(options)
    case 'read':
      return await holdfast.readWriteLock(name).read.acquire(options)
    case 'write':
      return await holdfast.readWriteLock(name).write.acquire(options)
    case 'semaphore': {
      const { capacity, permits } = share
      return await holdfast.semaphore(name, { capacity }).acquire({ ...options, permits })
    }
    default:
      return share satisfies never
  }
}
