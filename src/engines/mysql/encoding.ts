import type { Append, LockLog, LogEntry, LogPosition } from '../kit/index.ts'
import type { Row } from './pool.ts'
import { MAX_NAME_BYTES } from './schema.ts'

/** Enough of a request to identify it. */
const UNIQUE_LENGTH = 40

/** A binary literal, which no SQL mode or character set can change. */
export function hex(text: string): string {
  return `X'${Buffer.from(text).toString('hex')}'`
}

/** The same for long texts, in two thirds of the space. */
export function base64(text: string): string {
  return `FROM_BASE64('${Buffer.from(text).toString('base64')}')`
}

/** A server that is not in strict mode would truncate a longer name. */
export function nameLiteral(name: string): string {
  if (Buffer.byteLength(name) <= MAX_NAME_BYTES) return hex(name)
  throw new RangeError(`the name is longer than ${MAX_NAME_BYTES} bytes`)
}

/** The line that the append procedure wrote for an entry. */
function formatEntry({ timeUs, recoveringSinceUs, guarded, request }: LogEntry): string {
  const holders = guarded?.map((identity) => Buffer.from(identity).toString('hex').toUpperCase())
  return `${timeUs}\t${recoveringSinceUs ?? 0}\t${holders?.join(',') ?? ''}\t${request}\n`
}

/** The start of an entry's line. A request cannot imitate it, because it contains no tab. */
function headOf(entry: LogEntry): string {
  return formatEntry({ ...entry, request: entry.request.slice(0, UNIQUE_LENGTH) }).slice(0, -1)
}

export function positionFields(after: LogPosition | undefined): [mark: string, head: string] {
  return [after?.mark ?? '', after?.entry ? headOf(after.entry) : '']
}

export function durationFields({ keepMs, listMs }: Append): number[] {
  return [keepMs, listMs.lock, listMs.result, listMs.job].map(Math.ceil)
}

/** Where the last of these entries starts, how it starts, and where it ends. */
export function compactionFields(entries: readonly LogEntry[]): [number, string, number] {
  const last = entries.at(-1) as LogEntry
  const length = Buffer.byteLength(entries.map(formatEntry).join(''))
  return [length - Buffer.byteLength(formatEntry(last)), headOf(last), length]
}

/** The literal for the calls of a batch. It contains no single quote or backslash. */
export function callsLiteral(calls: readonly (readonly (string | number)[])[]): string {
  const encode = (field: string | number): string | number =>
    typeof field === 'string' ? Buffer.from(field).toString('base64') : field
  return `'${JSON.stringify(calls.map((fields, index) => [2 ** index, ...fields.map(encode)]))}'`
}

/** The reply of `append_many`, without the appends that it skipped. */
export function parseLogs({ prefix, logs }: Row, appends: readonly Append[]): Map<Append, LockLog> {
  const parsed = new Map<Append, LockLog>()
  for (const log of String(logs).split('\x02').slice(1)) {
    const [bit, omitted, state, earlier] = log.split('\x01')
    const append = appends[Math.log2(Number(bit))]
    if (append === undefined) throw new RangeError('a log is damaged')
    const row = {
      omitted: omitted || null,
      state: state || null,
      entries: earlier + String(prefix),
    }
    parsed.set(append, parseLog(row, append.request))
  }
  return parsed
}

/** `own` is the request that the reply to an append leaves out. */
export function parseLog({ omitted = null, state, entries }: Row, own?: string): LockLog {
  const lines = (String(entries) + (own ?? '')).split('\n')
  // A line without its end was cut short. Dropping it would show a held lock as free.
  if (lines.at(-1) === '') lines.pop()
  return {
    snapshot: (state as Buffer | string | null)?.toString() ?? null,
    entries: lines.map(parseEntry),
    ...(omitted !== null && { omittedEntries: Number(omitted) }),
  }
}

function parseEntry(line: string): LogEntry {
  const [time, since, holders, request = ''] = line.split('\t')
  return {
    request,
    timeUs: Number(time),
    recoveringSinceUs: Number(since) || undefined,
    guarded: holders ? holders.split(',').map((one) => Buffer.from(one, 'hex').toString()) : [],
  }
}
