/** What happens to each key of a round. The seed decides all of it. */

/**
 * - `payment` is the recipe of "Going to production": one guarded transaction inside `once`.
 * - `batch` runs several such transactions, and returns early if the lease's signal aborts.
 * - `cancellable batch` stops on a signal of its own, which a `lost` listener aborts.
 * - `enclosed payment` calls `once` inside the caller's guarded transaction.
 * - `unguarded payment` relies on the unique column alone. It only meets a `takeover`.
 */
const SHAPES = [
  'payment',
  'batch',
  'cancellable batch',
  'enclosed payment',
  'unguarded payment',
] as const

/**
 * After an `unnoticed release`, the holder still believes in its lease. A `takeover` also holds the
 * lock until the call has rejected, so that the result can only be stored in the background.
 */
export const FAULTS = [
  'kill',
  'freeze',
  'maxHoldMs',
  'forced release',
  'rollback',
  'unnoticed release',
  'takeover',
] as const

/** The steps of a transaction. At `blocked`, its debit waits for a row lock. */
export const STEPS = ['inserted', 'blocked', 'debited', 'committed'] as const

export type Fault = (typeof FAULTS)[number]

/** The processes of a round: one is killed, one is frozen, and one gets the other faults. */
export const ROLES = ['killed', 'frozen', 'running'] as const
export type Role = (typeof ROLES)[number]

export interface Plan {
  readonly name: string
  readonly shape: (typeof SHAPES)[number]
  readonly items: number
  readonly fault: Fault
  /** The process of the first request, and the item and the step at which it meets the fault. */
  readonly role: Role
  readonly item: number
  readonly step: (typeof STEPS)[number]
  /** The processes that receive the same request while the first one is still running. */
  readonly duplicates: readonly Role[]
  /** The process that receives the retry. */
  readonly retry: Role
  /** Varies the order of the faults. */
  readonly delayMs: number
}

/** Combines the shapes with the faults. Each round reaches every step. */
export function planRound(round: number, random: () => number): Plan[] {
  const below = (limit: number): number => Math.floor(random() * limit)
  const anyRole = (): Role => ROLES[below(ROLES.length)] as Role
  const plans: Plan[] = []
  for (const shape of SHAPES) {
    const isEnclosed = shape === 'enclosed payment'
    let turn = below(12)
    for (const fault of FAULTS) {
      // The enclosing transaction's guard prevents a takeover.
      if (fault === 'takeover' ? isEnclosed : shape === 'unguarded payment') continue
      const items = shape.endsWith('batch') ? 2 + below(3) : 1
      const steps = isEnclosed || fault === 'rollback' ? STEPS.slice(0, -1) : STEPS
      const plan: Plan = {
        name: `${round}-${plans.length}`,
        shape,
        items,
        fault,
        role: fault === 'kill' ? 'killed' : fault === 'freeze' ? 'frozen' : 'running',
        // A batch has items left, so that it can stop early.
        item: below(items - 1),
        step: steps[turn++ % steps.length] as Plan['step'],
        duplicates: Array.from({ length: below(3) }, anyRole),
        retry: anyRole(),
        delayMs: below(100),
      }
      const afterTheWork = { item: items - 1, step: 'committed', duplicates: [] } as const
      plans.push(fault === 'takeover' ? { ...plan, ...afterTheWork } : plan)
    }
  }
  return plans
}
