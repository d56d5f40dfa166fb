/** The properties that a simulation checks. Each must catch a faulty engine in `mutants.ts`. */
export const CHECKS = [
  'exclusion',
  'queue order',
  'fencing tokens increase',
  'no stale write',
  'no waiter forgotten',
  'served in time',
  'everything converges',
  'nothing leaked',
  'no false warning',
] as const

export type Check = (typeof CHECKS)[number]

/** A violated guarantee. */
export interface Violation {
  readonly check: Check
  readonly atMs: number
  readonly what: string
}
