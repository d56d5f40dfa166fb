/**
 * Checks the types of what replay reads from a log. Replaying a wrong value could grant a held
 * lock, or throw in a report about other locks.
 */
import { hasTypes, isObject } from '../../core/util/fields.ts'
import type { EntrySnapshot, MemberSnapshot, QueueSnapshot } from '../shared/queue/snapshot.ts'
import type { Moment } from './pause.ts'

/** Up to `lockDelayMs`. */
const ENTRY_TYPES = ['string', 'string', ...Array.from({ length: 7 }, () => 'number')]

export function checkTime({ timeUs }: Moment): void {
  check(Number.isFinite(timeUs))
}

export function checkSnapshot(snapshot: QueueSnapshot & { readonly records: unknown }): void {
  const { kind, lastFence, lastTicket, holders, cooldowns, waiters, records } = snapshot
  check(hasTypes([kind, lastFence, lastTicket], ['string', 'number', 'number']))
  check([holders, cooldowns, waiters].every((members) => members.every(isMember)))
  check(isObject(records) && Object.values(records).every((each) => isRecord(each, 'expiresAt')))
}

export function check(isIntact: boolean): void {
  if (!isIntact) throw new TypeError('The log is damaged.')
}

function isMember([entry, ...numbers]: MemberSnapshot): boolean {
  return isEntry(entry) && hasTypes(numbers, ['number', 'number', 'number'])
}

export function isEntry(entry: EntrySnapshot): boolean {
  return (
    hasTypes(entry, ENTRY_TYPES) &&
    isOptionalNumber(entry[9]) &&
    isOptionalNumber(entry[10]) &&
    typeof entry[11] === 'string'
  )
}

export function isRecord(record: unknown, expiry: 'keepMs' | 'expiresAt'): boolean {
  return (
    isObject(record) &&
    hasTypes([record['value'], record['sequence'], record[expiry]], ['string', 'number', 'number'])
  )
}

export function isOptionalNumber(value: unknown): boolean {
  return typeof (value ?? 0) === 'number'
}
