import { connect, createHoldfast, oncePer } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { connectQuorum, quorum } from 'holdfast/quorum'
import { openRedis } from 'holdfast/redis'
import { sqlite } from 'holdfast/sqlite'
import { webLocks } from 'holdfast/web-locks'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { Finding } from '../contract/finding.ts'
import { OPTIONS, type OptionNames, warnUnknownOptions } from './option-names.ts'

let warned: string[] = []
beforeEach(() => {
  warned = []
  vi.spyOn(process, 'emitWarning').mockImplementation((text, details) => {
    expect(details).toEqual({ type: 'HoldfastWarning', code: 'unknown-option' })
    warned.push(String(text))
  })
})
afterEach(() => vi.restoreAllMocks())

it.each<[string, OptionNames, string]>([
  ['ttl', OPTIONS.acquire, 'Did you mean ttlMs, in milliseconds?'],
  ['ttlMS', OPTIONS.acquire, 'Did you mean ttlMs, in milliseconds?'],
  ['timeout', OPTIONS.acquire, 'Did you mean timeoutMs, in milliseconds?'],
  ['retries', OPTIONS.acquire, 'Did you mean timeoutMs, in milliseconds?'],
  ['timoutMs', OPTIONS.acquire, 'Did you mean timeoutMs, in milliseconds?'],
  ['singal', OPTIONS.acquire, 'Did you mean signal?'],
  ['time_out', OPTIONS.mutex, 'Did you mean timeoutMs of acquire and run, in milliseconds?'],
  ['timeoutMs', OPTIONS.mutex, 'It is an option of acquire and run.'],
  ['limit', OPTIONS.semaphore, 'Did you mean capacity?'],
  ['concurrency', OPTIONS.semaphore, 'Did you mean capacity?'],
  ['colour', OPTIONS.close, 'Valid options: finishMs.'],
])('tells %s', (name, names, advice) => {
  const told: Finding[] = []
  // Reported once per process and kind of call.
  warnUnknownOptions({ [name]: 1 }, names, (finding) => told.push(finding))
  warnUnknownOptions({ [name]: 1 }, names, (finding) => told.push(finding))
  expect(told).toMatchObject([{ code: 'unknown-option', advice }])
  expect(told[0]?.seen).toBe(`Unknown option "${name}" for ${names.call}.`)
})

it('warns again if another call gets the same unknown option', () => {
  const warn = vi.fn()
  for (const names of [OPTIONS.tryAcquire, OPTIONS.close])
    warnUnknownOptions({ shade: 1 }, names, warn)
  expect(warn).toHaveBeenCalledTimes(2)
})

it('tells of every call that takes options, and goes on', async () => {
  let number = 0
  const more = () => ({ [`extra${++number}`]: 1 }) as object
  const holdfast = await connect('memory:', more())
  createHoldfast({ engine: memory(more()), ...more() })
  sqlite(more())
  quorum([memory(), memory(), memory()], more())
  const mutex = holdfast.mutex('m', more())
  holdfast.mutex('m', { handover: more() })
  const pool = holdfast.semaphore('s', { capacity: 2, ...more() })
  holdfast.readWriteLock('rw', more())
  const all = holdfast.all([mutex, pool], more())
  const election = holdfast.election('e', more())
  for (const lock of [mutex, pool, all]) {
    await (await lock.acquire(more())).release()
    await (await lock.tryAcquire(more()))?.release()
    expect(await lock.run(() => 1, more())).toBe(1)
  }
  await (await election.campaign(more())).resign()
  await election.observe(more()).return?.()
  await holdfast.list(more())
  await holdfast.names(more()).next()
  await holdfast.forceRelease('m', more())
  expect(await oncePer(mutex, 10, () => 1, more())).toMatchObject({ ran: true })
  const untyped = (target: object, method: string, ...args: unknown[]): Promise<unknown> =>
    Reflect.apply(Reflect.get(target, method), target, [...args, more()])
  const lease = await pool.acquire()
  await lease.renew(more())
  await untyped(lease, 'release')
  await untyped(await election.campaign(), 'resign')
  await untyped(election, 'leader')
  await untyped(holdfast, 'inspect', 'm')
  await untyped(holdfast, 'diagnose')
  await pool.run(() => pool.run(() => 1, { reentrant: true, ...more() }))
  holdfast.all([{ lock: pool, permits: 1, ...more() }])
  memory({ store: new MemoryStore(more()) })
  await (await connectQuorum([memory(), memory(), memory()], more())).close()
  // It connects only at the first command.
  await (await openRedis('unix:///nonexistent/holdfast.sock', more())).close()
  await webLocks(holdfast).request('w', more(), () => 1)
  await holdfast.close(more())
  const names = warned.map((text) => /"(extra\d+)"/.exec(text)?.[1])
  expect(names).toEqual(Array.from({ length: number }, (_, at) => `extra${at + 1}`))
})

it('warns of options that only another call honors', async () => {
  await using holdfast = await connect('memory:')
  await holdfast.mutex('a').acquire({ reentrant: true } as object)
  await oncePer(holdfast.mutex('b'), 10, () => 1, { throughOutages: true } as object)
  expect(warned).toEqual([
    expect.stringMatching(/"reentrant".* acquire\..*an option of run/),
    expect.stringMatching(/"throughOutages".* oncePer\./),
  ])
})

it('tells nothing of known options, and of what is no options', async () => {
  const holdfast = createHoldfast({ engine: memory(), ttlMs: 1000 })
  const { signal } = new AbortController()
  const options = { ttlMs: 1000, timeoutMs: 10, signal, throughOutages: false, label: undefined }
  await holdfast.semaphore('s', { capacity: 2 }).run(() => 1, { ...options, permits: 2 })
  await holdfast.mutex('m', { handover: { passes: 1 } }).run(() => 1, { reentrant: true })
  const event = new (class {
    stranger = 1
  })()
  await holdfast.mutex('m').run(() => 1, event as object)
  await holdfast.close('SIGTERM' as never)
  expect(warned).toEqual([])
})

it('tells of so many names only, since a program may make them up as it goes', () => {
  const told: Finding[] = []
  for (let number = 0; number < 300; number++) {
    warnUnknownOptions({ [`made up ${number}`]: 1 }, OPTIONS.close, (finding) => told.push(finding))
  }
  expect(told.length).toBeGreaterThan(0)
  expect(told.length).toBeLessThanOrEqual(100)
})
