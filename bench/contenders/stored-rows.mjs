// Generates rows and their full histories, because 20 real runs of each would take too long.
import { randomBytes } from 'node:crypto'

/** @import { Row } from './schedulers.mjs' */

const ZONES = Intl.supportedValuesOf('timeZone')
const FULL_HISTORY = 20
const DAY_MS = 86_400_000

/** Daily rows that are spread over all time zones, and are all due at `tick`. */
export function rowsDueAt(tick, count, prefix) {
  const timings = ZONES.map((timezone) => {
    const time = new Date(tick).toLocaleTimeString('en-GB', { timeZone: timezone })
    const [hour, minute, second] = time.split(':').map(Number)
    return { cron: `${second === 0 ? '' : `${second} `}${minute} ${hour} * * *`, timezone }
  })
  return Array.from({ length: count }, (_, index) => ({
    id: `${prefix}-${index}`,
    ...timings[index % timings.length],
  }))
}

/** No two rows have the same combination of time and zone. */
export function distinctRows(count) {
  return Array.from({ length: count }, (_, index) => ({
    id: `tenant-${index}`,
    cron: `${index % 60} ${Math.floor(index / 60) % 24} * * *`,
    timezone: ZONES[(index + Math.floor(index / 1440)) % ZONES.length],
  }))
}

/** The record of a daily row after 20 days on three replicas. */
function fullHistory(family, { cron, timezone }, nextTick) {
  const runs = Array.from({ length: FULL_HISTORY }, (_, index) => {
    const tick = nextTick - (index + 1) * DAY_MS
    const startedAt = tick + 100 + index
    return {
      retries: 0,
      retryDelayMs: 1000,
      tick,
      attempt: 1,
      manual: false,
      host: `reports-7d9f8b6c5d-x${index % 3}k4p`,
      pid: 1,
      identity: randomBytes(16).toString('hex'),
      fence: startedAt * 1000,
      startedAt,
      outcome: 'succeeded',
      durationMs: 400 + index,
    }
  })
  const [latest] = runs
  const endedAt = latest.startedAt + latest.durationMs
  return {
    revision: endedAt,
    cursor: latest.tick,
    nextTick,
    runs,
    skipped: [],
    schedule: { cron, timezone },
    row: { family, graceMs: 900_000, listedAt: nextTick - (FULL_HISTORY + 1) * DAY_MS },
    lastSuccess: { tick: latest.tick, endedAt },
  }
}

/** @type {Record<string, (url: string, copies: { from: string, to: string }[]) => Promise<void>>} */
const COPY = {
  async 'redis:'(url, copies) {
    const { Redis } = await import('ioredis')
    const client = new Redis(url)
    const example = copies[0].from
    const [key] = await client.keys(`*job*${example}`)
    const keyOf = (name) => key.replaceAll(example, name)
    await Promise.all(copies.map(({ from, to }) => client.copy(keyOf(from), keyOf(to))))
    client.disconnect()
  },
  async 'postgres:'(url, copies) {
    const { default: pg } = await import('pg')
    const client = new pg.Client(url)
    await client.connect()
    await client.query(
      `INSERT INTO holdfast.record
       SELECT kind, target, identity, sequence, expires_us, value
       FROM holdfast.record JOIN unnest($1::text[], $2::text[]) copies(name, target) USING (name)`,
      [copies.map(({ from }) => from), copies.map(({ to }) => to)],
    )
    await client.end()
  },
}

/**
 * Writes one history for each timing, and lets the server copy it to the other rows.
 * @param {any} holdfast Of any build.
 * @param {{ url: string, family: string, rows: Row[], tick: number }} table
 */
export async function storeHistories(holdfast, { url, family, rows, tick }) {
  const nameOf = ({ id }) => `${family}:${id}`
  const timingOf = ({ cron, timezone }) => `${cron} ${timezone}`
  const originals = new Map(rows.map((row) => [timingOf(row), row]))
  const write = (row) => {
    const value = JSON.stringify(fullHistory(family, row, tick))
    const record = { kind: 'job', value, keepMs: DAY_MS, sequence: 1 }
    return holdfast
      .mutex(nameOf(row))
      .run((lease) => holdfast.engine.records.write(lease.keepAlive.entry, record))
  }
  await Promise.all([...originals.values()].map(write))
  const copies = rows
    .map((row) => ({ from: nameOf(originals.get(timingOf(row))), to: nameOf(row) }))
    .filter(({ from, to }) => from !== to)
  if (copies.length > 0) await COPY[new URL(url).protocol](url, copies)
  const [report] = await holdfast.jobs({ prefix: nameOf(rows[0]) })
  if (report?.runs.length !== FULL_HISTORY) throw new Error('The histories were not stored.')
}
