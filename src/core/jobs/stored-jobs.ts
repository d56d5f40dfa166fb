/** Reading the names and histories of jobs, for reports and for controls. */
import { inspect } from '../admin/inspection.ts'
import { mayReturn } from '../admin/missing-lease.ts'
import { withoutNamespaced } from '../contract/namespace.ts'
import { workOf } from '../contract/owner-info.ts'
import { recordsOf } from '../records/records.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { type HistorySnapshot, type JobRun, markInterrupted, readHistory } from './history.ts'

const PAGE_SIZE = 1000

/** So many histories are read at once. */
export const BATCH_SIZE = 32

export async function listNames(runtime: Runtime, prefix: string): Promise<string[]> {
  const names = new Set<string>()
  for await (const page of pagesOfNames(runtime, prefix)) for (const name of page) names.add(name)
  return [...names].sort()
}

/** A name can appear on more than one page. */
export async function* pagesOfNames(runtime: Runtime, prefix: string): AsyncGenerator<string[]> {
  runtime.assertOpen()
  const records = recordsOf(runtime)
  let cursor: string | undefined
  do {
    const query = { prefix, limit: PAGE_SIZE, ...(cursor === undefined ? {} : { cursor }) }
    const page = await runtime.requests.withRetry(() => records.list('job', query))
    yield withoutNamespaced(page.names)
    cursor = page.cursor
  } while (cursor !== undefined)
}

export async function readCheckedHistory(runtime: Runtime, name: string): Promise<HistorySnapshot> {
  const snapshot = await readHistory(runtime, name)
  if ((await checkHolder(runtime, name, snapshot)) !== 'missing') return snapshot
  return await confirmInterrupted(runtime, name, snapshot)
}

/** A killed process leaves its run as `running`, so that state is checked against the lock. */
export async function checkHolder(
  runtime: Runtime,
  name: string,
  snapshot: HistorySnapshot,
): Promise<'missing' | 'stand-in' | undefined> {
  const run = snapshot.history?.runs[0]
  if (run?.outcome !== 'running') return undefined
  const lock = await inspect(runtime, name)
  const isRun = (entry: Parameters<typeof workOf>[0]): boolean => workOf(entry) === run.identity
  const entry = lock?.holders.find(isRun) ?? lock?.waiters.find(isRun)
  if (entry?.about.standsInFor) return 'stand-in'
  return lock?.holders.some(isRun) || mayReturn(lock, isRun) ? undefined : 'missing'
}

/** Reads again after `checkHolder`, because the run may have ended normally since the first read. */
export async function confirmInterrupted(
  runtime: Runtime,
  name: string,
  first: HistorySnapshot,
): Promise<HistorySnapshot> {
  const run = first.history?.runs[0] as JobRun
  const { history, nowMs } = await readHistory(runtime, name)
  if (history?.runs[0]?.identity !== run.identity) return { history, nowMs }
  return { history: { ...history, runs: markInterrupted(history.runs) }, nowMs }
}
