/** What the application and its operator saw of a backlog. Times are on the engine's wall clock. */
import type { JobReport } from 'holdfast'
import type { Span } from '../chaos/history.ts'
import type { Table } from './table.ts'

export interface Settings {
  /** The scenario's durations are multiples of this. */
  readonly unitMs: number
  readonly concurrency: number
  readonly refreshMs: number
  readonly retryDelayMs: number
  readonly ttlMs: number
  /** How long a call of `list` takes. */
  readonly listMs: number
}

/** A successful call of `list`, which read this version of the table as it began. */
interface List extends Span {
  readonly version: number
}

export type Entry =
  | { readonly type: 'joined' | 'stopped' | 'killed' | 'list failed' }
  | { readonly type: 'listed'; readonly list: List }
  | {
      readonly type: 'started'
      readonly run: string
      readonly id: string
      readonly tick: number
      readonly attempt: number
      /** The call that returned the run's row. */
      readonly list: List | undefined
    }
  | {
      readonly type: 'ended'
      readonly run: string
      readonly outcome: 'succeeded' | 'failed' | 'aborted'
    }
  | { readonly type: 'warning'; readonly code: string; readonly message: string }
  | { readonly type: 'error'; readonly message: string }
  | { readonly type: 'stalled'; readonly from: number }

export type Event = Entry & { readonly replica: number; readonly at: number }

/** The server was down during the span, and returned without the writes after `since`. */
export interface Loss extends Span {
  /** 0 if it returned empty. */
  readonly since: number
  readonly pauseMs: number
}

export interface History {
  readonly settings: Settings
  /** The time allowed for a few requests to the engine. */
  readonly slackMs: number
  /** The tick that most rows share. */
  readonly rushAt: number
  readonly tables: readonly (Table & { readonly at: number })[]
  readonly events: readonly Event[]
  readonly loss: Loss | undefined
  /** The ticks up to this time have had time to run. */
  readonly dueBy: number
  /** The result of `jobs()` after the last replica has stopped. */
  readonly reports: readonly Pick<JobReport, 'name' | 'skipped'>[]
}
