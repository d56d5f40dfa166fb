// The contract of version 0.1.0 has no `front` and no `owner`: it expresses them as ticket 0
// and as a prefix of `about`. Core sends both forms, and the built-in engines accept both, because
// a wrapper may forward only the fields that it knows.
import type { Claim, QueueEntry } from './engine.ts'

/** Sorts before every ticket that an engine issues. A claim with this ticket also gets `front`. */
export const FRONT_TICKET = 0

/** The sort key that a claim brings, if any. */
export function claimedTicket({ ticket, front }: Claim): number | undefined {
  return ticket ?? (front ? FRONT_TICKET : undefined)
}

/** The fields that give an entry to an owner. Engines store the prefix, so `owner` comes first. */
export function ownerFields(owner: string, label?: string): Pick<QueueEntry, 'owner' | 'about'> {
  return { owner, about: JSON.stringify({ owner, label }) }
}

/** Whether an entry, or a stored holder, belongs to an owner instead of a process. */
export function isOwned({ owner, about }: Pick<QueueEntry, 'owner' | 'about'>): boolean {
  return owner !== undefined || about.startsWith('{"owner":')
}
