// The injected faults that have not fired yet. `test/runner/file-setup.ts` fails a test that leaves
// one. This module does not import Vitest, because the fault campaign also runs without it.

/** An error for each fault, whose stack shows where it was armed. */
const unfired = new Set<Error>()

let isOptional = false

/** Registers a fault that must fire before its test ends. Call the result when it does. */
export function armFault(description: string): () => void {
  if (isOptional) return () => {}
  const fault = new Error(
    `The injected fault never fired: ${description}. ` +
      'Make the test reach it, or arm it inside mayNotFire() if it fires only by chance.',
  )
  unfired.add(fault)
  return () => void unfired.delete(fault)
}

/** Exempts the faults that `arm` injects before it returns or first awaits. */
export function mayNotFire<T>(arm: () => T): T {
  const wasOptional = isOptional
  isOptional = true
  try {
    return arm()
  } finally {
    isOptional = wasOptional
  }
}

/** Runs an attempt that is repeated if it fails, and then need not have reached its faults. */
export async function repeatableAttempt<T>(attempt: () => Promise<T>): Promise<T> {
  const earlier = new Set(unfired)
  try {
    return await attempt()
  } catch (error) {
    for (const fault of unfired) if (!earlier.has(fault)) unfired.delete(fault)
    throw error
  }
}

/** Throws for the first fault that has not fired, and forgets all of them. */
export function assertFaultsFired(): void {
  const [first] = unfired
  unfired.clear()
  if (first) throw first
}
