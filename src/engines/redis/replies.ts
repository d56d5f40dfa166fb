import type { EntryStatus, Kind, LockState, Occupant, Shape } from '../../core/contract/engine.ts'
import { splitCapacity } from '../../core/contract/owner-info.ts'
import type { Reply } from './clients/base/port.ts'
import { unreadable } from './errors.ts'

/** What stands where a script promised a number; large ones may come as text. */
export function number(reply: Reply | undefined): number {
  return Number(reply)
}

/** What stands where a script promised text. */
export function text(reply: Reply | undefined): string {
  return String(reply ?? '')
}

/**
 * An answer of acquire.lua as all others of it. What it says of a free lock that it took is one
 * number, the fence, which is then also the server's time: that is the quickest to send and to read.
 */
export function inFull(reply: readonly Reply[], ttlMs: number): readonly Reply[] {
  const [fence = 0] = reply
  // The other answer of one word refuses.
  return reply.length === 1 && fence !== 'history' ? ['held', fence, ttlMs, fence] : reply
}

/** The text about a holder or a waiter, without what `recipes.ts` put in front of it. */
function aboutOf(reply: Reply | undefined): string {
  const { about } = splitCapacity(text(reply))
  if (!about.startsWith('{"ms":[')) return about
  const rest = about.slice(about.indexOf(']') + 1)
  return rest === '}' ? '' : `{${rest.slice(1)}`
}

/** Where a place stands by the answer of acquire.lua, in full, to what was sent at `sentAt`. */
export function claimed(lock: string, reply: readonly Reply[], sentAt: number): EntryStatus {
  switch (reply[0]) {
    case 'held':
      return { state: 'held', fence: number(reply[1]), deadline: sentAt + number(reply[2]) }
    case 'waiting': {
      const [, ahead, look, , ticket, holder, ours, about] = reply
      return {
        state: 'waiting',
        ahead: number(ahead),
        ticket: number(ticket),
        lookMs: number(look),
        ...occupant(holder, ours, about),
      }
    }
    case 'absent':
      return { state: 'absent', ...occupant(reply[2], reply[3], reply[4]) }
    default:
      throw unreadable('acquire', lock, reply)
  }
}

/** The server's clock in the same answer, in microseconds. */
export function clockIn(reply: readonly Reply[]): number {
  return number(reply[reply[0] === 'absent' ? 1 : 3])
}

/** Where a place stands by its part of the answer of renew.lua. */
export function renewed(lock: string, reply: readonly Reply[], sentAt: number): EntryStatus {
  switch (reply[0]) {
    case 'held':
      return { state: 'held', fence: number(reply[1]), deadline: sentAt + number(reply[2]) }
    case 'waiting': {
      const [, ahead, look, ticket] = reply
      return {
        state: 'waiting',
        ahead: number(ahead),
        ticket: number(ticket),
        lookMs: number(look),
      }
    }
    case 'absent':
      return { state: 'absent' }
    default:
      throw unreadable('renew', lock, reply)
  }
}

/** The holder that a script told of, as a part of a standing. */
function occupant(
  holder: Reply | undefined,
  ours: Reply | undefined,
  about: Reply | undefined,
): { occupant?: Occupant } {
  if (holder === '' || holder === undefined) return {}
  const identity = text(holder)
  // A mark in front says that the lock is kept after its lease, by nobody.
  const kept = ours === 1 && identity.startsWith('~')
  return { occupant: { identity: kept ? '' : identity, ours: ours === 1, about: aboutOf(about) } }
}

/** Kind and capacity as the scripts write them. */
export function shapeOf(reply: Reply | undefined): Shape {
  const [kind, capacity] = text(reply).split(' ')
  return { kind: kind as Kind, capacity: Number(capacity) }
}

/** The answer "taken" of inspect.lua. */
export function lockState(name: string, reply: readonly Reply[]): LockState {
  const [, shape, waiting, holders, waiters] = reply
  const { kind, capacity } = shapeOf(shape)
  // As those see it who hold it: the lock's key has the capacity of somebody else, who may have left.
  const largest = rows(holders).reduce(
    (most, row) => Math.max(most, splitCapacity(text(row[6])).capacity ?? capacity),
    0,
  )
  return {
    name,
    kind,
    capacity: largest || capacity,
    holders: rows(holders).map(([identity, ours, permits, leftMs, fence, heldMs, about]) => ({
      identity: text(identity),
      ours: ours === 1,
      permits: number(permits),
      about: aboutOf(about),
      fence: number(fence),
      ttlMs: number(leftMs) < 0 ? Number.POSITIVE_INFINITY : number(leftMs),
      heldMs: Math.max(0, number(heldMs)),
    })),
    waiters: rows(waiters).map(([identity, permits, about]) => ({
      identity: text(identity),
      permits: number(permits),
      about: aboutOf(about),
    })),
    waiting: number(waiting),
  }
}

function rows(reply: Reply | undefined): readonly (readonly Reply[])[] {
  return (reply ?? []) as readonly (readonly Reply[])[]
}
