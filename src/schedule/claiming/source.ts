import type { History } from '../../core/jobs/history.ts'
import type { ScheduleSettings } from '../options/options.ts'
import type { LocalState, Plan } from '../planning/plan.ts'
import type { JobRecord, Reading, WriteObserver } from './record.ts'

/** The part of a plan's input that depends on how the job was scheduled. */
export type SourceState = Pick<LocalState, 'scheduledAt' | 'awaitedTick'>

/** The rest of that input. */
export type ClaimerState = Omit<LocalState, keyof SourceState>

/** A plan, with the read that it follows. */
export interface Step extends Plan {
  /** The history that the plan began with. After data loss, it is this process's copy. */
  readonly basis: History | undefined
  /** The engine's time at the read. */
  readonly nowMs: number
  /** When `nowMs` was requested. */
  readonly localSentAt: number
  /** When `nowMs` arrived. */
  readonly localReadAt: number
  readonly localWakeAt: number
  /** Whether there is anything to store or start. */
  readonly needsLock: boolean
  /** Whether the engine has yet to confirm how this process's latest run ended. */
  readonly hasUnstoredRun: boolean
}

/** Where a job's timing comes from, and the rules that follow from that. `P` is its kind of plan. */
export interface JobSource<P extends Plan = Plan> extends WriteObserver {
  readonly settings: ScheduleSettings
  /** Jobs with the same subject share the limits of their warnings. */
  readonly subject: string
  /** Whether a missing record is created or restored. */
  readonly wantsRecord: boolean
  /** Receives each read, before its plan. */
  onRead(reading: Reading, record: JobRecord): void
  plan(stored: History | undefined, state: ClaimerState): P
  /** Called under the mutex. If it returns `false`, the step ends as if the mutex were taken. */
  mayStore(step: Step): boolean
}
