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
    'A majority of independent nodes bounds no count of holders but one: with more permits ' +
    'than one, each majority admits its own and together they are too many.',
}
