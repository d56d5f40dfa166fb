import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { startIoTimeout } from '../connection/io-timeout.ts'
import { NotSent } from '../protocol/failure.ts'

/** How long to wait for more replies, measured from the first one. */
export interface ReplyWindow {
  /** Applies once a majority has replied. */
  readonly withMajorityMs: number
  readonly maxMs: number
}

/**
 * Queries all servers in parallel and resolves to the replies within the window, so that an
 * unresponsive server cannot block the caller. Later replies go to `onLateReply`. Rejects with the
 * last error if every query fails, or with `NotSent` if there are no servers.
 */
export function collectReplies<T, R>(
  clock: Clock,
  servers: readonly T[],
  query: (server: T) => Promise<R>,
  onLateReply: (server: T, reply: R) => void,
  { withMajorityMs, maxMs }: ReplyWindow,
): Promise<Map<T, R>> {
  return new Promise((resolve, reject) => {
    const replies = new Map<T, R>()
    let pending = servers.length
    let isFinished = false
    let majoritySuffices = false
    let timers: readonly Timer[] | undefined
    let failure: unknown = new NotSent('no Sentinel address is known')
    const finish = (): void => {
      if (isFinished) return
      isFinished = true
      for (const timer of timers ?? []) timer.cancel()
      if (replies.size > 0) resolve(replies)
      else reject(failure)
    }
    const finishIfEnough = (): void => {
      if (pending === 0 || (majoritySuffices && replies.size > servers.length / 2)) finish()
    }
    const onSettled = (): void => {
      pending -= 1
      finishIfEnough()
    }
    const acceptMajority = (): void => {
      majoritySuffices = true
      finishIfEnough()
    }
    finishIfEnough()
    for (const server of servers) {
      query(server).then(
        (reply) => {
          if (isFinished) return onLateReply(server, reply)
          replies.set(server, reply)
          timers ??= [
            startIoTimeout(clock, acceptMajority, withMajorityMs),
            startIoTimeout(clock, finish, maxMs),
          ]
          onSettled()
        },
        (error: unknown) => {
          failure = error
          onSettled()
        },
      )
    }
  })
}
