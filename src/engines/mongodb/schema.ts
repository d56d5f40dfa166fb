import type { Append, Listing, LockLog, LogEntry, NameQuery } from '../kit/index.ts'
import type { Document } from './clients.ts'

// One document for each lock: { _id, snapshot, log: [{ request, at }], expiresAt, listed }.
// `listed` has a date for each listing, until which that listing returns the name.

export const COLLECTION = 'holdfast_locks'

/** Compares strings byte for byte. */
export const SIMPLE: Document = { locale: 'simple' }

const LISTINGS: readonly Listing[] = ['lock', 'result', 'job']

/** Locks are correct without these indexes, which serve clean-up and listing. */
export const INDEXES: readonly (Document & { readonly key: Document })[] = [
  { key: { expiresAt: 1 }, name: 'expiry', expireAfterSeconds: 0 },
  ...LISTINGS.map((listing) => ({
    key: { [`listed.${listing}`]: 1, _id: 1 },
    name: `listed_${listing}`,
    partialFilterExpression: { [`listed.${listing}`]: { $exists: true } },
  })),
]

/** The projection for `toLog`. */
export const LOG_FIELDS: Document = { snapshot: 1, log: 1 }

export function toLog(document: Document): LockLog {
  const log = document['log'] as readonly { request: string; at: unknown }[]
  return {
    snapshot: (document['snapshot'] as string | undefined) ?? null,
    entries: log.map(({ request, at }) => ({ request, timeUs: toMicroseconds(at) })),
  }
}

export function toMicroseconds(date: unknown): number {
  return (date as Date).getTime() * 1000
}

/** The `findAndModify` arguments that append an entry. */
export function appendUpdate({ name, request, keepMs, listMs }: Append): Document {
  const entry = { request: { $literal: request }, at: '$$NOW' }
  const fields: Record<string, unknown> = {
    log: { $concatArrays: [{ $ifNull: ['$log', []] }, [entry]] },
  }
  const raise = (field: string, ms: number): void => {
    fields[field] = { $max: [`$${field}`, { $add: ['$$NOW', ms] }] }
  }
  raise('expiresAt', keepMs)
  for (const listing of LISTINGS) {
    if (listMs[listing] > 0) raise(`listed.${listing}`, listMs[listing])
  }
  const update = [{ $set: fields }]
  return { query: { _id: name }, update, upsert: true, new: true, fields: LOG_FIELDS }
}

/** The `findAndModify` arguments that replace `entries`, if the log still starts with them. */
export function compactUpdate(
  name: string,
  entries: readonly LogEntry[],
  snapshot: string,
): Document {
  const { request, timeUs } = entries.at(-1) as LogEntry
  const last = entries.length - 1
  const start = { $substrCP: [{ $arrayElemAt: ['$log.request', last] }, 0, 40] }
  const query = {
    _id: name,
    [`log.${last}.at`]: new Date(timeUs / 1000),
    $expr: { $eq: [start, { $literal: request.slice(0, 40) }] },
  }
  const log = { $slice: ['$log', entries.length, { $size: '$log' }] }
  const update = [{ $set: { snapshot: { $literal: snapshot }, log } }]
  return { query, update, fields: { _id: 1 } }
}

/**
 * The planner chooses between two indexes: `_id` if most documents are listed, as with a million
 * results, and the listing's own if few are, as with the held locks among them.
 */
export function namesPipeline(query: NameQuery, now: unknown): Document[] {
  const { listing, prefix, after, limit } = query
  const end = endOfPrefix(prefix)
  const range = { $gte: prefix, $gt: after, ...(end === undefined ? {} : { $lt: end }) }
  return [
    { $match: { _id: range, [`listed.${listing}`]: { $gt: now } } },
    { $sort: { _id: 1 } },
    { $limit: limit },
    { $project: { _id: 1 } },
  ]
}

/** The first string after all that start with `prefix`. UTF-8 sorts in code point order. */
function endOfPrefix(prefix: string): string | undefined {
  const points = Array.from(prefix, (character) => character.codePointAt(0) as number)
  while (points.at(-1) === 0x10ffff) points.pop()
  const last = points.pop()
  if (last === undefined) return undefined
  // Surrogates cannot be encoded.
  return String.fromCodePoint(...points, last === 0xd7ff ? 0xe000 : last + 1)
}
