import type {
  Absent,
  EntryStatus,
  Kind,
  LockState,
  Occupant,
  Shape,
  Waiting,
} from '../../../core/contract/engine.ts'
import { splitCapacity } from '../../shared/stored-capacity.ts'
import { waiterDetails } from '../../shared/waiter-details.ts'
import type { Reply } from '../clients/base/transport.ts'
import { unexpectedReplyError } from './errors.ts'
import { checkReply } from './expected-replies.ts'

export function asText(reply: Reply | undefined): string {
  return String(reply ?? '')
}

/** Converts a TIME reply to microseconds. */
export function parseTime(reply: Reply): number {
  const [seconds, micros] = checkReply('time', reply) as readonly Reply[]
  return Number(seconds) * 1_000_000 + Number(micros)
}

/** Strips the fields that script-calls.ts adds to the owner info. */
function parseOwnerInfo(reply: Reply | undefined): string {
  const { about } = splitCapacity(asText(reply))
  if (!about.startsWith('{"ms":[')) return about
  const rest = about.slice(about.indexOf(']') + 1)
  return rest === '}' ? '' : `{${rest.slice(1)}`
}

/** Parses the general form of an acquire reply. The deadline counts from `sentAt`. */
export function parseAcquireReply(
  lock: string,
  reply: readonly Reply[],
  sentAt: number,
): EntryStatus {
  if (reply[0] === 'held') return parseHeld(reply, sentAt)
  if (reply[0] === 'waiting') {
    const [, ahead, pollMs, , ticket, holder, ours, about, pauseMs] = reply
    return withOccupant(parseWaiting(ahead, pollMs, ticket, pauseMs), holder, ours, about)
  }
  if (reply[0] !== 'absent') throw unexpectedReplyError('acquire', lock, reply)
  const [, , holder, ours, about, pauseMs] = reply
  return withOccupant(withRecovery<Absent>({ state: 'absent' }, pauseMs), holder, ours, about)
}

/** Parses one entry's part of a renew reply. */
export function parseRenewReply(
  lock: string,
  reply: readonly Reply[],
  sentAt: number,
): EntryStatus {
  if (reply[0] === 'held') return parseHeld(reply, sentAt)
  if (reply[0] === 'waiting') return parseWaiting(...reply.slice(1))
  if (reply[0] !== 'absent') throw unexpectedReplyError('renew', lock, reply)
  return { state: 'absent' }
}

function parseHeld([, fence, ttlMs]: readonly Reply[], sentAt: number): EntryStatus {
  return { state: 'held', fence: Number(fence), deadline: sentAt + Number(ttlMs) }
}

function parseWaiting(ahead?: Reply, pollMs?: Reply, ticket?: Reply, pauseMs?: Reply): Waiting {
  const lookMs = Math.min(Number(pollMs), Number(pauseMs ?? pollMs))
  return withRecovery<Waiting>(
    { state: 'waiting', ahead: Number(ahead), ticket: Number(ticket), lookMs },
    pauseMs,
  )
}

function withRecovery<T extends Waiting | Absent>(status: T, pauseMs: Reply | undefined): T {
  if (pauseMs === undefined) return status
  return { ...status, recovery: { remainingMs: Number(pauseMs), scope: 'server' } }
}

/** Modifies `status`, because a spread would be the slowest step of reading a waiter's reply. */
function withOccupant<T extends { occupant?: Occupant }>(
  status: T,
  holder: Reply | undefined,
  ours: Reply | undefined,
  about: Reply | undefined,
): T {
  if (holder === '' || holder === undefined) return status
  const identity = asText(holder)
  // The prefix ~ marks a cooldown, which has no holder.
  const isCooldown = ours === 1 && identity.startsWith('~')
  status.occupant = {
    identity: isCooldown ? '' : identity,
    ours: ours === 1,
    about: parseOwnerInfo(about),
  }
  return status
}

/** Parses "<kind> <capacity>". */
export function parseShape(reply: Reply | undefined): Shape {
  const [kind, capacity] = asText(reply).split(' ')
  return { kind: kind as Kind, capacity: Number(capacity) }
}

/** Parses the `taken` reply of inspect.lua. */
export function parseLockState(name: string, reply: readonly Reply[], detailed = false): LockState {
  const [, shape, waiting, holders, waiters, nowUs] = reply
  const { kind, capacity } = parseShape(shape)
  // Prefer the holders' capacities: the one in the lock key may be from an entry that has left.
  const largest = rows(holders).reduce(
    (max, row) => Math.max(max, splitCapacity(asText(row[6])).capacity ?? capacity),
    0,
  )
  return {
    name,
    kind,
    capacity: largest || capacity,
    holders: rows(holders).map(([identity, ours, permits, remainingMs, fence, heldMs, about]) => ({
      identity: asText(identity),
      ours: ours === 1,
      permits: Number(permits),
      about: parseOwnerInfo(about),
      fence: Number(fence),
      ttlMs: Number(remainingMs) < 0 ? Number.POSITIVE_INFINITY : Number(remainingMs),
      heldMs: Math.max(0, Number(heldMs)),
    })),
    waiters: rows(waiters).map(([identity, permits, about, ticket, own]) => ({
      identity: asText(identity),
      permits: Number(permits),
      about: parseOwnerInfo(about),
      ...(detailed &&
        waiterDetails(Number(ticket), Number(nowUs), Number(own), largest || capacity)),
    })),
    waiting: Number(waiting),
  }
}

function rows(reply: Reply | undefined): readonly (readonly Reply[])[] {
  return (reply ?? []) as readonly (readonly Reply[])[]
}
