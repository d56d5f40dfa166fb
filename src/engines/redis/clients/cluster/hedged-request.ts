import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { RedisFailure } from '../base/transport.ts'

const STAGGER_MS = 250

/**
 * Queries the servers in order and resolves to the first successful reply. The next query starts
 * when one fails or after `STAGGER_MS`. Rejects with the last error if none succeeds.
 */
export function hedgedRequest<T, R>(
  clock: Clock,
  servers: readonly T[],
  query: (server: T) => Promise<R>,
): Promise<R> {
  return new Promise((resolve, reject) => {
    let next = 0
    let pending = 0
    let timer: Timer | undefined
    let failure: unknown = new RedisFailure('connection', false, 'no Cluster node is known')
    const startNext = (): void => {
      timer?.cancel()
      const server = servers[next]
      if (server === undefined) {
        if (pending === 0) reject(failure)
        return
      }
      next += 1
      pending += 1
      timer = clock.setTimer(startNext, STAGGER_MS)
      query(server).then(
        (reply) => {
          timer?.cancel()
          next = servers.length
          resolve(reply)
        },
        (error: unknown) => {
          failure = error
          pending -= 1
          startNext()
        },
      )
    }
    startNext()
  })
}
