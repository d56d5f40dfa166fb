import { type ConnectOptions, connect, type Holdfast } from 'holdfast'
import { queueEntry } from '../../../src/testing/contract/steps.ts'
import { timesRun } from '../../support/clients/holdfasts.ts'
import type { RunningServer } from '../../support/servers/servers.ts'

export const PATIENT = { commandTimeoutMs: 30_000, requestTimeoutMs: 30_000, ttlMs: 600_000 }
export const NAMES = Array.from({ length: 40 }, (_, index) => `{tenant}:order:${index}`)

export function open(url: string, options: ConnectOptions = {}): Promise<Holdfast> {
  return connect(url, { ...PATIENT, ...options })
}

export async function modeOf({ engine }: Holdfast): Promise<string | undefined> {
  const findings = await engine.diagnose?.({ ...PATIENT, quick: false })
  return findings?.find(({ code }) => code === 'batching')?.seen
}

/** Whether concurrent calls for different locks share scripts. */
export async function isBatched(
  { engine }: Holdfast,
  ...servers: RunningServer[]
): Promise<boolean> {
  const scripts = async () =>
    (await Promise.all(servers.map((server) => timesRun(server, 'evalsha')))).reduce(
      (a, b) => a + b,
    )
  const release = () => Promise.all(NAMES.map((name) => engine.release(queueEntry(name))))
  await release()
  const before = await scripts()
  await release()
  return (await scripts()) - before < NAMES.length
}

let serial = 0

/** Acquires and releases new locks from 64 callers, and returns how many. */
export async function runFreeLocks(holdfast: Holdfast): Promise<number> {
  const [callers, turns] = [64, 10]
  const caller = async (): Promise<void> => {
    for (let turn = 0; turn < turns; turn++) await holdfast.mutex(`free:${serial++}`).run(() => {})
  }
  await Promise.all(Array.from({ length: callers }, caller))
  return callers * turns
}

/** The calls of a command for each free lock, once the connection has been used concurrently. */
export async function callsPerLock(
  holdfast: Holdfast,
  server: RunningServer,
  command = 'evalsha',
): Promise<number> {
  await runFreeLocks(holdfast)
  const before = await timesRun(server, command)
  const locks = await runFreeLocks(holdfast)
  return ((await timesRun(server, command)) - before) / locks
}
