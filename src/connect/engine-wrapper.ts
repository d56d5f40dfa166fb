import type { Engine } from '../core/contract/engine.ts'

/**
 * The members that a Holdfast uses. A wrapper must list them all, so that a new capability cannot
 * be forgotten.
 */
type Member = Exclude<
  keyof Engine,
  'fenceMicros' | 'origin' | 'enlist' | 'whenConnected' | 'connectRemainingMs'
>

export type EngineWrapper = { readonly [Key in Member]: Engine[Key] } & {
  /** See `EngineWithClock`. */
  readonly clock: unknown
}
