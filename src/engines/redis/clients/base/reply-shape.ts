import { SLOT_COUNT } from './slots.ts'
import type { Reply } from './transport.ts'

/** Whether a reply, or a part of it, has the expected form. A missing part is `undefined`. */
export type ReplyShape = (reply: Reply | undefined) => boolean

export const anything: ReplyShape = () => true

export const text: ReplyShape = (reply) => typeof reply === 'string'

/** Commands and scripts send some numbers as text. */
export const numeric: ReplyShape = (reply) =>
  Number.isFinite(typeof reply === 'string' && reply !== '' ? Number(reply) : reply)

function integerBelow(end: number): ReplyShape {
  return (reply) => {
    const value = Number(reply)
    return numeric(reply) && Number.isInteger(value) && value >= 0 && value < end
  }
}

export const isSlot: ReplyShape = integerBelow(SLOT_COUNT)

export const isPort: ReplyShape = integerBelow(65_536)

export function optional(shape: ReplyShape): ReplyShape {
  return (reply) => reply === undefined || reply === null || shape(reply)
}

export function either(one: ReplyShape, other: ReplyShape): ReplyShape {
  return (reply) => one(reply) || other(reply)
}

/** An array that starts with the shapes of `first`, and whose other members have the shape `rest`. */
export function array(first: readonly ReplyShape[], rest: ReplyShape = anything): ReplyShape {
  return (reply) => {
    if (!Array.isArray(reply)) return false
    const count = Math.max(first.length, reply.length)
    for (let index = 0; index < count; index++) {
      if (!(first[index] ?? rest)(reply[index] as Reply | undefined)) return false
    }
    return true
  }
}

/** An array whose first member is a word, which selects the shapes of the next members. */
export function tagged(forms: Readonly<Record<string, readonly ReplyShape[]>>): ReplyShape {
  const byTag = new Map<unknown, ReplyShape>(
    Object.entries(forms).map(([tag, members]) => [tag, array([text, ...members])]),
  )
  return (reply) => Array.isArray(reply) && byTag.get(reply[0])?.(reply) === true
}

const clusterNode = array([anything, isPort])

/** CLUSTER SLOTS: the first slot, last slot, primary and replicas of each range. */
export const slotRanges: ReplyShape = array([], array([isSlot, isSlot, clusterNode], clusterNode))
