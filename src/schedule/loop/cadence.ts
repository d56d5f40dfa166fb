import type { Step } from '../claiming/source.ts'

/** Why a job waits after a step, and for how long. */
export type Rest =
  /** The next work is due after the delay, which is at `dueAt` on the engine's clock. */
  | { readonly reason: 'not due'; readonly delayMs: number; readonly dueAt: number }
  /** No tick, retry or request lies ahead. */
  | { readonly reason: 'no work' }
  /** Work was about to start, but the mutex was unavailable. */
  | { readonly reason: 'contended'; readonly delayMs: number }
  /** The record has to be read again before anything can be decided. */
  | { readonly reason: 'recheck'; readonly delayMs: number }
  /** The engine is failing, or is in a recovery pause. */
  | { readonly reason: 'outage'; readonly delayMs: number }

/**
 * - `background`: the step cannot start a run, so it goes after the others.
 * - `blocking`: other jobs cannot begin their steps until this one ends.
 */
export type Priority = 'background' | 'normal' | 'blocking'

/** When a job takes its steps. */
export interface Cadence {
  /** Of the current step. */
  readonly priority: Priority
  /** Whether the record will be read again within `MAX_SLEEP_MS`, even if no work is due. */
  readonly rereadsSoon: boolean
  /** Whether a stored success is followed by a read, even if the history shows nothing to do. */
  readonly readsAfterSuccess: boolean
  /** For how long the step is left to other processes, instead of trying the mutex. */
  holdMs(step: Step): number
  /** Follows every step, even if no rest does. It also follows the loss of a run's lease. */
  endStep(): void
  /** Calls `wake` when it is time for the next step. */
  startRest(rest: Rest, wake: () => void): void
  /** Follows every rest, whatever has ended it. */
  endRest(): void
}
