import { openSync, writeSync } from 'node:fs'
import { type Event, now } from '../history.ts'
import type { WorkerSettings } from '../plan.ts'

export const settings = JSON.parse(process.argv[2] ?? '') as WorkerSettings

const file = openSync(`${settings.folder}/${settings.id}.jsonl`, 'a')

type Untimed<T> = T extends unknown ? Omit<T, 'at'> : never

/** Writes synchronously, so that a kill loses nothing. */
export function log(event: Untimed<Event>, at: number = now()): void {
  writeSync(file, `${JSON.stringify({ ...event, at })}\n`)
}

export function describeError(error: unknown): { code: string; message: string } {
  const { code, name, message } = Object(error) as Partial<Record<string, unknown>>
  return { code: String(typeof code === 'string' ? code : name), message: String(message) }
}
