import type { Engine } from './engine.ts'

/** The members that neither name a lock nor change one, so that any wrapper can pass them on. */
const FACTS = [
  'name',
  'guarantees',
  'detectsDeadHolders',
  'defaultTtlMs',
  'defaultRequestTimeoutMs',
  'clock',
  'combinesReads',
] as const
const CALLS = [
  'whenConnected',
  'connectRemainingMs',
  'fenceMicros',
  'currentTicket',
  'pollingFallback',
  'origin',
  'onLoss',
  'recovery',
  'diagnose',
  'close',
] as const

type Forwarded = (typeof FACTS)[number] | (typeof CALLS)[number] | 'storageLocation'

/** A wrapper must list every other member, so that a new capability cannot be forgotten. */
type OwnMembers = { readonly [Key in Exclude<keyof Engine, Forwarded>]: Engine[Key] } & {
  readonly [Key in Forwarded & keyof Engine]?: Engine[Key] | undefined
}

/** Returns an engine that has the members of `own`, and the remaining capabilities of `engine`. */
export function wrapEngine(engine: Partial<Omit<Engine, 'records'>>, own: OwnMembers): Engine {
  const inner = engine as unknown as Record<Forwarded, (...args: unknown[]) => unknown>
  const wrapper: Record<string, unknown> = {
    // An engine may learn its location only when it connects.
    get storageLocation() {
      return engine.storageLocation
    },
  }
  for (const key of FACTS) wrapper[key] = inner[key]
  for (const key of CALLS)
    wrapper[key] = inner[key] && ((...args: unknown[]) => inner[key](...args))
  return Object.defineProperties(
    wrapper,
    Object.getOwnPropertyDescriptors(own),
  ) as unknown as Engine
}
