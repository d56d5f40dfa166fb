import type { Guarantees } from '../../core/contract/engine.ts'

/** What Redis, PostgreSQL and SQLite guarantee. */
export const FULL_GUARANTEES: Guarantees = {
  fence: true,
  fifo: true,
  push: true,
  shared: true,
  owned: true,
  kinds: ['mutex', 'semaphore', 'read-write', 'election'],
}

/** What an engine from `createEngine` guarantees. */
export const KIT_GUARANTEES: Guarantees = { ...FULL_GUARANTEES, push: false }

/** What a quorum of such engines guarantees. */
export const QUORUM_GUARANTEES: Guarantees = {
  fence: true,
  fifo: false,
  // Waiters are notified, but a newcomer may win a majority first.
  push: false,
  shared: true,
  // Overlapping majorities can enforce a single holder, but no larger limit.
  kinds: ['mutex', 'election'],
  withoutKinds:
    'A quorum can enforce only a single holder, because different majorities could together ' +
    'exceed the capacity. Use the Redis, PostgreSQL, MySQL, MongoDB or SQLite engine.',
}
