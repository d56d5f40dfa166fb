import { connect, createHoldfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { connectQuorum, quorum } from 'holdfast/quorum'
import { openRedis } from 'holdfast/redis'
import { sqlite } from 'holdfast/sqlite'
import { webLocks } from 'holdfast/web-locks'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { warn } from '../../system/warnings.ts'
import { checkOptionNames, OPTIONS, type OptionNames } from './option-names.ts'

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
  ['timoutMs', OPTIONS.acquire, 'Did you mean timeoutMs, in milliseconds?'],
  ['singal', OPTIONS.acquire, 'Did you mean signal?'],
  ['limit', OPTIONS.semaphore, 'Did you mean capacity?'],
  ['concurrency', OPTIONS.semaphore, 'Did you mean capacity?'],
])('refuses the option %s, with advice', (name, names, advice) => {
  expect(() => checkOptionNames({ [name]: 1 }, names, warn)).toThrow(
    new TypeError(`Unknown option "${name}" for ${names.call}. ${advice}`),
  )
  expect(warned).toEqual([])
})

it.each<[string, OptionNames, string]>([
  ['retries', OPTIONS.acquire, 'Did you mean timeoutMs, in milliseconds?'],
  ['name', OPTIONS.acquire, 'Did you mean label?'],
  ['time_out', OPTIONS.election, 'Did you mean timeoutMs of acquire and run, in milliseconds?'],
  ['timeoutMs', OPTIONS.election, 'It is an option of acquire and run.'],
  ['timeout', OPTIONS.close, 'Did you mean finishMs, in milliseconds?'],
  ['colour', OPTIONS.close, 'Valid options: finishMs.'],
])('warns once about the unknown option %s, with advice', (name, names, advice) => {
  // Reported once per process and kind of call.
  checkOptionNames({ [name]: 1 }, names, warn)
  checkOptionNames({ [name]: 1 }, names, warn)
  expect(warned).toEqual([
    `Unknown option "${name}" for ${names.call}. It has no effect. ${advice}`,
  ])
})

it('warns again if another call gets the same unknown option', () => {
  for (const names of [OPTIONS.tryAcquire, OPTIONS.close])
    checkOptionNames({ shade: 1 }, names, warn)
  expect(warned).toHaveLength(2)
})

it('warns about unknown options in every API, and continues', async () => {
  let number = 0
  const unknownOption = () => ({ [`extra${++number}`]: 1 }) as object
  const holdfast = await connect('memory:', unknownOption())
  createHoldfast({ engine: memory(unknownOption()), ...unknownOption() })
  sqlite(unknownOption())
  quorum([memory(), memory(), memory()], unknownOption())
  const mutex = holdfast.mutex('m', unknownOption())
  holdfast.mutex('m', { handover: unknownOption() })
  const pool = holdfast.semaphore('s', { capacity: 2, ...unknownOption() })
  holdfast.readWriteLock('rw', unknownOption())
  const all = holdfast.all([mutex, pool], unknownOption())
  const election = holdfast.election('e', unknownOption())
  for (const lock of [mutex, pool, all]) {
    await (await lock.acquire(unknownOption())).release()
    await (await lock.tryAcquire(unknownOption()))?.release()
    expect(await lock.run(() => 1, unknownOption())).toBe(1)
  }
  await (await election.campaign(unknownOption())).resign()
  await election.observe(unknownOption()).return?.()
  await holdfast.list(unknownOption())
  await holdfast.names(unknownOption()).next()
  await holdfast.forceRelease('m', unknownOption())
  const untyped = (target: object, method: string, ...args: unknown[]): Promise<unknown> =>
    Reflect.apply(Reflect.get(target, method), target, [...args, unknownOption()])
  const lease = await pool.acquire()
  await lease.renew(unknownOption())
  await untyped(lease, 'release')
  await untyped(await election.campaign(), 'resign')
  await untyped(election, 'leader')
  await untyped(holdfast, 'inspect', 'm')
  await untyped(holdfast, 'diagnose')
  await pool.run(() => pool.run(() => 1, { reentrant: true, ...unknownOption() }))
  holdfast.all([{ lock: pool, permits: 1, ...unknownOption() }])
  memory({ store: new MemoryStore(unknownOption()) })
  await (await connectQuorum([memory(), memory(), memory()], unknownOption())).close()
  // It connects only at the first command.
  await (await openRedis('unix:///nonexistent/holdfast.sock', unknownOption())).close()
  await webLocks(holdfast).request('w', unknownOption(), () => 1)
  await holdfast.close(unknownOption())
  const names = warned.map((text) => /"(extra\d+)"/.exec(text)?.[1])
  expect(names).toEqual(Array.from({ length: number }, (_, at) => `extra${at + 1}`))
})

it('warns of options that only another call honors', async () => {
  await using holdfast = await connect('memory:')
  await holdfast.mutex('a').acquire({ reentrant: true } as object)
  await holdfast.mutex('b').tryAcquire({ throughOutages: true } as object)
  expect(warned).toEqual([
    expect.stringMatching(/"reentrant".* acquire\..*an option of run/),
    expect.stringMatching(/"throughOutages".* tryAcquire\./),
  ])
})

it('does not warn about known options, or arguments that are not plain objects', async () => {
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

it('warns about at most 100 names, because a program may generate them', () => {
  for (let number = 0; number < 300; number++) {
    checkOptionNames({ [`made up ${number}`]: 1 }, OPTIONS.close, warn)
  }
  expect(warned).toHaveLength(100)
  warn({ code: 'unknown-option', seen: 'Unknown URL parameter.', endangers: '', advice: '' })
  expect(warned).toHaveLength(101)
})
