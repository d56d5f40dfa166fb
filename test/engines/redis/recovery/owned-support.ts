import type { Clock, ConnectOptions, Holdfast } from 'holdfast'
import { expect, onTestFinished, vi } from 'vitest'
import { RecoveryChecks } from '../../../../src/engines/redis/protection/recovery-check.ts'
import { systemClock } from '../../../../src/system/clock.ts'
import type { RunningServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { HOUR_MS, protectedClient, type Target } from './support.ts'

export const DAY = { ttlMs: 24 * HOUR_MS }
const HEARTBEAT_MS = 2000
export const PATIENT = { timeoutMs: 120_000, everyMs: 200 }

export const seats = (prefix: string, length: number) =>
  Array.from({ length }, (_, n) => prefix + n)
export const lock = (holdfast: Holdfast, name: string) =>
  holdfast.mutex(name, { ttlMs: HOUR_MS }).ownedBy('ann')

export async function inBatches(
  names: string[],
  call: (name: string) => Promise<unknown>,
): Promise<void> {
  for (let at = 0; at < names.length; at += 100)
    await Promise.all(names.slice(at, at + 100).map(call))
}

/** Extends some locks to a day and releases others, in a process that then exits. */
export async function changeElsewhere(
  other: Holdfast,
  extended: string[],
  released: string[],
): Promise<void> {
  await using exiting = other
  await inBatches(extended, (name) => lock(exiting, name).extend(DAY))
  await inBatches(released, (name) => lock(exiting, name).release())
}

/**
 * An instance whose heartbeat runs only on request, so that its checks never overlap. It learns of
 * a restart only from a request, as it does if its connection dies silently.
 */
export async function steppedClient(target: Target, options: ConnectOptions = {}) {
  const spy = vi.spyOn(RecoveryChecks.prototype, 'isDisconnected').mockReturnValue(false)
  onTestFinished(() => spy.mockRestore())
  const due = new Set<() => void>()
  const clock: Clock = {
    now: () => systemClock.now(),
    setTimer(action, delayMs, awaited) {
      if (delayMs !== HEARTBEAT_MS) return systemClock.setTimer(action, delayMs, awaited)
      due.add(action)
      return { cancel: () => due.delete(action) }
    },
  }
  const holdfast = await protectedClient(target, { ...options, clock })
  function runHeartbeat(): void {
    const actions = [...due]
    due.clear()
    for (const action of actions) action()
  }
  /** Starts one heartbeat, and returns the names of the locks that it checks. */
  function startBeat(): string[] {
    using renew = vi.spyOn(holdfast.engine, 'renew')
    runHeartbeat()
    return renew.mock.calls.flatMap(([entries]) => entries.map(({ name }) => name))
  }
  /** Runs one heartbeat, and resolves to whether the server answered for every lock. */
  async function beat(): Promise<boolean> {
    using renew = vi.spyOn(holdfast.engine, 'renew')
    runHeartbeat()
    expect(renew).toHaveBeenCalled()
    const results = renew.mock.settledResults
    await until(() => results.every(({ type }) => type !== 'incomplete'), {
      what: 'the check to end',
      ...PATIENT,
    })
    return results.every(
      (result) =>
        result.type === 'fulfilled' && result.value.every(({ state }) => state !== 'unknown'),
    )
  }
  return Object.assign(holdfast, { beat, startBeat })
}

export type Stepped = Awaited<ReturnType<typeof steppedClient>>

export async function nextCheck(holdfast: Stepped): Promise<void> {
  await until(holdfast.beat, { what: 'a complete check', ...PATIENT })
}

/** Runs a command on the key of each lock. */
export async function read(
  server: RunningServer,
  command: string,
  names: string[],
): Promise<number[]> {
  const script =
    'local all = {} for i, key in ipairs(KEYS) do all[i] = redis.call(ARGV[1], key) end return all'
  const keys = names.map((name) => `holdfast:${name}`)
  return (await server.call('eval', script, keys.length, ...keys, command)) as number[]
}

export async function untilHoursLeft(server: RunningServer, names: string[], hours: number) {
  const isRight = (ms: number) => Math.round(ms / HOUR_MS) === hours
  await until(async () => (await read(server, 'pttl', names)).every(isRight), {
    what: `${hours} h to be left`,
    ...PATIENT,
  })
}
