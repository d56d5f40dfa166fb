import { describe, expect, it } from 'vitest'
import type { Claim, Kind } from '../../../core/contract/engine.ts'
import { inspect } from '../scripts.generated.ts'
import { lockKeys, permitKeys } from './keys.ts'
import { allKeys, type ScriptCall, scriptsFor } from './script-calls.ts'

/** All values differ, so that swapped arguments are detected. */
function claimFor(kind: Kind, name = 'name'): Claim {
  return {
    name,
    shape: { kind, capacity: 5 },
    permits: 3,
    identity: `identity of ${name}`,
    ttlMs: 101,
    waitTtlMs: 102,
    grantTtlMs: 103,
    minHoldMs: 104,
    lockDelayMs: 105,
    about: '{"host":"here"}',
    fence: 106,
    wait: true,
    ticket: 107,
  }
}

const context = { fenceTtlMs: 201, notAfterMs: 202, channel: 'channel', force: true }
const recovery = 'history 0'

/** A script's inputs, keyed by the names in its header in lua/. */
function named(names: readonly string[], values: readonly (string | number)[]): object {
  expect(values.length, 'as many as the header names').toBe(names.length)
  return Object.fromEntries(values.map((value, at) => [names[at]?.replace('...', ''), value]))
}

function argumentsOf({ script, args }: ScriptCall): object {
  return named(script.args, args)
}

describe('a script receives what its header declares', () => {
  const mutex = scriptsFor({ kind: 'mutex', capacity: 1 })
  const permits = scriptsFor({ kind: 'semaphore', capacity: 5 })
  const keys = lockKeys('prefix:', 'name', '')

  it('as keys', () => {
    const marked = lockKeys('prefix:', 'name', '', () => 'mark')
    const [holders, leases] = permitKeys(marked)
    const calls = [
      mutex.acquire(marked, claimFor('mutex'), context),
      mutex.release(marked, claimFor('mutex'), context),
      mutex.renew([{ keys, entry: claimFor('mutex') }], context),
      permits.acquire(marked, claimFor('semaphore'), context),
      permits.release(marked, claimFor('semaphore'), context),
      permits.renew([{ keys, entry: claimFor('semaphore') }], context),
      { script: inspect, keys: allKeys(keys), args: [] },
    ]
    for (const { script, keys: given } of calls) {
      expect({ ...marked, holders, leases }, script.name).toMatchObject(named(script.keys, given))
    }
  })

  it('to acquire a mutex', () => {
    expect(argumentsOf(mutex.acquire(keys, claimFor('mutex'), { ...context, recovery }))).toEqual({
      identity: 'identity of name',
      not_after_ms: 202,
      ttl_ms: 101,
      key_ttl_ms: 206,
      fence_ttl_ms: 206,
      delay_and_owner: '105 {"ms":[206,206],"host":"here"}',
      wait_options: '103 102 1 107 channel',
      min_fence: 106,
      min_hold_ms: 104,
      recovery,
    })
  })

  it('to release a mutex', () => {
    expect(argumentsOf(mutex.release(keys, claimFor('mutex'), { ...context, recovery }))).toEqual({
      identity: 'identity of name',
      fence_ttl_ms: 201,
      not_after_ms: 202,
      force_or_channel: 1,
      min_hold_ms: 104,
      lock_delay_ms: 105,
      fence: 106,
      recovery,
    })
  })

  it('to acquire permits', () => {
    expect(
      argumentsOf(permits.acquire(keys, claimFor('semaphore'), { ...context, recovery })),
    ).toEqual({
      identity: 'identity of name',
      ttl_ms: 101,
      grant_ttl_ms: 103,
      wait_ttl_ms: 102,
      lock_delay_ms: 105,
      min_hold_ms: 104,
      fence_ttl_ms: 201,
      not_after_ms: 202,
      wait: 1,
      ticket: 107,
      channel: 'channel',
      owner_info: '{"of":5,"host":"here"}',
      min_fence: 106,
      shape: 'semaphore 5',
      permits: 3,
      recovery,
    })
  })

  it('to release permits', () => {
    expect(
      argumentsOf(permits.release(keys, claimFor('semaphore'), { ...context, recovery })),
    ).toEqual({
      identity: 'identity of name',
      min_hold_ms: 104,
      fence_ttl_ms: 201,
      force: 1,
      shape: 'semaphore 5',
      permits: 3,
      fence: 106,
      recovery,
    })
  })

  it('to renew, with the same layout for each entry', () => {
    const common = {
      fence_ttl_ms: 201,
      channel: 'channel',
      identity: 'identity of name',
      ttl_ms: 101,
      wait_ttl_ms: 102,
    }
    const own = { lock_delay_ms: 105, min_hold_ms: 104, fence: 106, only_reads: 0 }
    const kinds = [
      { scripts: mutex, kind: 'mutex', expected: { ...common, ...own } },
      {
        scripts: permits,
        kind: 'semaphore',
        expected: { ...common, fence: 106, shape: 'semaphore 5' },
      },
    ] as const
    for (const { scripts, kind, expected } of kinds) {
      const one = { keys, entry: claimFor(kind) }
      const other = { keys: lockKeys('prefix:', 'other', ''), entry: claimFor(kind, 'other') }
      expect(argumentsOf(scripts.renew([one], context))).toEqual(expected)
      const [alone, both] = [scripts.renew([other], context), scripts.renew([one, other], context)]
      expect(both.args.slice(alone.args.length)).toEqual(alone.args.slice(2))
      expect(both.keys.slice(alone.keys.length)).toEqual(alone.keys)
    }
  })
})
