export type { Clock, Random } from '../../core/contract/clock.ts'
export type {
  Absent,
  Claim,
  Engine,
  EngineWithClock,
  EntryStatus,
  Guarantees,
  GuardStatus,
  Held,
  HolderState,
  Kind,
  ListQuery,
  LockPage,
  LockState,
  NodeList,
  NodeRegistration,
  Occupant,
  QueueEntry,
  RecordKind,
  RecordSnapshot,
  Records,
  RecordWrite,
  Recovery,
  ReleaseOptions,
  Shape,
  StatusListener,
  Unknown,
  WaiterState,
  Waiting,
} from '../../core/contract/engine.ts'
export { ALL } from '../../core/contract/engine.ts'
export { closedError, EngineError, ShapeError } from '../../core/contract/errors.ts'
export type { Expectations, Finding } from '../../core/contract/finding.ts'
export type { AllLease } from '../../core/lease/all-lease.ts'
export type { Lease } from '../../core/lease/lease.ts'
export { backoffMs, withJitter } from '../../core/timing/backoff.ts'
export { startTimeout } from '../../core/timing/timeout.ts'
export { systemClock } from '../../system/clock.ts'
export { ProcessRef } from '../../system/process-ref.ts'
export { systemRandom } from '../../system/random.ts'
export { loadDriver } from './driver.ts'
export { createEngine } from './kit/engine.ts'
export { guardLease } from './kit/guard.ts'
export type {
  Append,
  KitOptions,
  Listing,
  LockLog,
  LogEntry,
  LogStore,
  NameQuery,
  StoreReading,
} from './kit/store.ts'
export { type EntryKey, type Exchange, Mailboxes, POLL, type PushedGrant } from './mailboxes.ts'
export { LockQueue, type QueueContext, type QueueNotification } from './queue/queue.ts'
export type { EntrySnapshot, MemberSnapshot, QueueSnapshot } from './queue/snapshot.ts'
export type { QueueStatus } from './queue/status.ts'
export { ServerClock } from './server-clock.ts'
export { renewalTimeoutMs } from './timeouts.ts'
export { readEngineUrl } from './url-settings.ts'
