import type { LockLog, LogEntry } from '../kit/index.ts'
import { MAX_NAME_BYTES } from './schema.ts'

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
export function formatEntry({ timeUs, recoveringSinceUs, guarded, request }: LogEntry): string {
  const holders = guarded?.map((identity) => Buffer.from(identity).toString('hex').toUpperCase())
  return `${timeUs}\t${recoveringSinceUs ?? 0}\t${holders?.join(',') ?? ''}\t${request}\n`
}

export function parseLog(entries: string, snapshot: string | null): LockLog {
  return { snapshot, entries: entries.split('\n').slice(0, -1).map(parseEntry) }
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
