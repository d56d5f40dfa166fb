import type { RedisClient } from '../../engines/redis/index.ts'
import { Lock } from './lock.ts'
import type { LockOptions } from './options.ts'
import {
  mutexTarget,
  requireClient,
  requireClients,
  requireSingleClient,
  semaphoreTarget,
} from './target.ts'

/**
 * An exclusive lock on `mutex:<key>`, the key that the original library uses.
 *
 * @example
 * ```ts
 * const mutex = new Mutex(redis, 'report')
 * await mutex.acquire()
 * await sendReport().finally(() => mutex.release())
 * ```
 */
export class Mutex extends Lock {
  /** Throws Error, TypeError or RangeError for an invalid argument. */
  constructor(client: RedisClient, key: string, options: LockOptions = {}) {
    super(mutexTarget('mutex', requireClient(client), key), options)
  }
}

/**
 * A semaphore on `semaphore:<key>` with up to `limit` holders. Each object applies its own limit.
 */
export class Semaphore extends Lock {
  /** Throws Error, TypeError or RangeError for an invalid argument. */
  constructor(client: RedisClient, key: string, limit: number, options: LockOptions = {}) {
    super(semaphoreTarget('semaphore', requireClient(client), { key, limit, permits: 1 }), options)
  }
}

/** Acquires several permits of `semaphore:<key>` at once. */
export class MultiSemaphore extends Lock {
  /** Throws Error, TypeError or RangeError for an invalid argument. */
  constructor(
    client: RedisClient,
    key: string,
    limit: number,
    permits: number,
    options: LockOptions = {},
  ) {
    super(
      semaphoreTarget('multi-semaphore', requireClient(client), { key, limit, permits }),
      options,
    )
  }
}

/** A `Mutex` on one server, or on a majority of 3, 5, 7 or 9 independent servers. */
export class RedlockMutex extends Lock {
  /** Throws Error, TypeError or RangeError for an invalid argument. */
  constructor(clients: readonly RedisClient[], key: string, options: LockOptions = {}) {
    super(mutexTarget('redlock-mutex', requireClients(clients), key), options)
  }
}

/** A `Semaphore`, limited to one server because a quorum cannot enforce the limit. */
export class RedlockSemaphore extends Lock {
  /** Throws `UnsupportedError` for more than one client. */
  constructor(
    clients: readonly RedisClient[],
    key: string,
    limit: number,
    options: LockOptions = {},
  ) {
    const kind = 'redlock-semaphore'
    super(
      semaphoreTarget(kind, requireSingleClient(kind, clients), { key, limit, permits: 1 }),
      options,
    )
  }
}

/** A `MultiSemaphore`, limited to one server because a quorum cannot enforce the limit. */
export class RedlockMultiSemaphore extends Lock {
  /** Throws `UnsupportedError` for more than one client. */
  constructor(
    clients: readonly RedisClient[],
    key: string,
    limit: number,
    permits: number,
    options: LockOptions = {},
  ) {
    const kind = 'redlock-multi-semaphore'
    super(
      semaphoreTarget(kind, requireSingleClient(kind, clients), { key, limit, permits }),
      options,
    )
  }
}
