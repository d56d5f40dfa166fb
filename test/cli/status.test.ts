// @module-tag isolated
// @module-tag redis
// @module-tag postgresql

import { join } from 'node:path'
import { createHoldfast, type Holdfast, type Lock } from 'holdfast'
import pg from 'pg'
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  it,
  onTestFinished,
  vi,
} from 'vitest'
import { Sampler } from '../../src/cli/commands/watch/sampler.ts'
import { inspectLock } from '../../src/engines/postgres/inspection.ts'
import { encodeAcquire } from '../../src/engines/postgres/protocol.ts'
import { databases, releasedSchema } from '../engines/postgres/databases.ts'
import { writeJobHistory } from '../support/jobs/write-history.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { rig, watch } from '../support/simulation/rig.ts'
import { CliSandbox, main, type Run, root, until } from './support.ts'

vi.setConfig({ testTimeout: 120_000 })

const postgres = databases()
let servers: RunningServer[]
let sandbox: CliSandbox
let holdfast: Holdfast
let serial = 0

beforeAll(async () => {
  servers = await Promise.all([startServer(), startServer(), startServer()])
})
afterAll(() => Promise.all(servers.map((server) => server.stop())))
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(async () => {
  await holdfast?.close()
  sandbox.dispose()
})

const URLS = {
  redis: () => servers[0]!.url,
  postgres: async () => (await postgres.database('status'))(),
  sqlite: () => `sqlite:${join(sandbox.state, 'locks.db')}`,
  quorum: () => `quorum:${servers.map(({ url }) => url).join()}`,
}

/** Goes through the lazy and the namespaced engine, which must pass on the options of `inspect`. */
async function open(engine: keyof typeof URLS): Promise<void> {
  const patience = engine === 'quorum' ? '&nodeTimeoutMs=20000' : ''
  sandbox.url = `${await URLS[engine]()}?namespace=n${serial++}${patience}`
  holdfast = createHoldfast({ url: sandbox.url, ttlMs: 120_000, requestTimeoutMs: 30_000 })
}

async function queue(name: string, length: number): Promise<void> {
  for (let index = 0; index < length; index++) watch(holdfast.mutex(name).run(() => {}))
  await until(async () => (await holdfast.inspect(name))?.waiting === length, { what: 'the queue' })
}

async function opposite(onDeadlock: string, bystanders: number): Promise<Run[]> {
  const start = (...locks: string[]) =>
    sandbox.run(process.execPath, [join(root, 'test/cli/status-worker.mjs'), ...locks, onDeadlock])
  const workers = [start('x', 'y'), start('y', 'x')]
  await until(() => workers.every(({ out }) => out.includes('holding')), { what: 'both holders' })
  await queue('x', bystanders)
  for (const worker of workers) worker.type('\n')
  return workers
}

it.each(['redis', 'postgres', 'sqlite', 'quorum'] as const)(
  'rejects one of two processes in a deadlock behind a queue on %s',
  async (engine) => {
    await open(engine)
    const workers = await opposite('reject', engine === 'quorum' ? 3 : 110)
    await until(() => workers.every(({ out }) => out.includes('outcome')), {
      what: 'both outcomes',
    })
    expect(workers.map(({ out }) => /outcome (\w+)/.exec(out)![1]!).sort()).toEqual([
      'DeadlockError',
      'done',
    ])
  },
)

describe.each(['redis', 'postgres', 'sqlite'] as const)('on %s', (engine) => {
  it('finds self-deadlocks of every kind', async () => {
    await open(engine)
    const nest = (outer: Lock, inner = outer) => watch(outer.run(() => inner.run(() => {})))
    const { read, write } = holdfast.readWriteLock('rw')
    nest(holdfast.mutex('mutex'))
    nest(holdfast.mutex('handover', { handover: true }))
    nest(read, write)
    // Only the inner call's own, smaller capacity blocks it.
    nest(holdfast.semaphore('api', { capacity: 2 }), holdfast.semaphore('api', { capacity: 1 }))
    await until(async () => (await holdfast.deadlocks()).length === 4, {
      what: 'four deadlocks',
      everyMs: 100,
    })
    expect((await holdfast.diagnose()).filter(({ code }) => code === 'deadlock')).toHaveLength(4)
  })

  it('measures waiting times on the engine, without new fields in the owner info', async () => {
    await open(engine)
    await holdfast.mutex('a').acquire()
    await queue('a', 1)
    await until(async () => (await holdfast.inspect('a'))!.waiters[0]!.waitedMs! > 50, {
      what: 'time to pass',
    })
    const { holders, waiters } = (await holdfast.engine.inspect('a', { maxWaiters: 1 }))!
    expect(waiters[0]!.waitedMs).toBeLessThan(holders[0]!.heldMs + 5000)
    expect(Object.keys(JSON.parse(waiters[0]!.about) as object)).toEqual(['host', 'pid'])
  })
})

it('lists over 100 waiters with their times on the oldest usable PostgreSQL schema', async () => {
  const client = new pg.Client((await postgres.database('old'))())
  await client.connect()
  onTestFinished(() => client.end())
  await client.query(releasedSchema(5))
  const call = async (_task: unknown, name: string, request: string) =>
    (await client.query<{ reply: string }>(`SELECT holdfast.${name}_1($1) AS reply`, [request]))
      .rows[0]!.reply
  const { runtime } = rig().process({ ttlMs: 120_000 }).holdfast
  for (let index = 0; index < 103; index++) {
    const entry = runtime.createEntry({
      name: 'a',
      shape: { kind: 'mutex', capacity: 1 },
      permits: 1,
      settings: runtime.defaults,
    })
    await call(
      {},
      'acquire',
      encodeAcquire({ ...entry, waitTtlMs: 120_000, wait: true }, 0, Number.MAX_SAFE_INTEGER),
    )
  }
  const inspect = (task: object, argument: string) => call(task, 'inspect', argument)
  const state = (await inspectLock(inspect, 'a', { maxWaiters: 1000 }))!
  expect([state.waiting, state.waiters.length, state.waiters[0]!.waitedMs]).toEqual([
    102,
    102,
    expect.any(Number),
  ])
})

it('shows the deadlock, root blocker and failed job among 300 locks', {
  tags: ['linux'],
}, async () => {
  await open('redis')
  await holdfast.mutex('hung').acquire({ label: 'export\u001b' })
  await queue('hung', 120)
  await Promise.all(
    Array.from({ length: 300 }, (_, index) => holdfast.mutex(`a${index}`).acquire()),
  )
  await writeJobHistory(holdfast, 'nightly', { runs: [{ thrown: new Error('disk full') }] })
  const workers = await opposite('warn', 1)
  await until(() => workers.some(({ err }) => err.includes('Possible deadlock')), {
    what: 'the warning',
  })

  const { out } = await sandbox.runInProcess(['status'])
  // Long host names and paths can wrap.
  expect(out.split('\n').length).toBeLessThan(30)
  expect(out).toMatch(/redis:.*namespace "n\d+"/)
  expect(out).toContain(`process ${workers[0]!.child.pid} `)
  expect(out.replaceAll(/\n */g, '')).toMatch(/holds x and waits for y at.*status-worker.mjs:13:/)
  expect(out).toMatch(
    /hung: 120 waiters, longest .*\n +root blocker: hung, held for .*export\\u\{1b\}/,
  )
  expect(out).toMatch(/nightly: failed .*disk full/)
  expect(JSON.parse((await sandbox.runInProcess(['status', '--json'])).out)).toMatchObject({
    waiting: 123,
    recovery: null,
    deadlocks: [{ locks: ['x', 'y'] }],
    longestWaits: expect.arrayContaining([
      expect.objectContaining({ name: 'x', rootBlocker: { type: 'deadlock', lock: 'x' } }),
    ]) as unknown,
    jobs: [{ name: 'nightly' }],
  })
  expect((await sandbox.runInProcess(['list', '--names', '--waiting'])).out).toBe('hung\nx\ny\n')
  for (const key of ['waiters', 'wait', 'held']) {
    expect((await sandbox.runInProcess(['list', '--sort', key])).out).toMatch(
      /^LOCK.*LONGEST\n(hung|x|y) /,
    )
  }
  expect((await sandbox.runInProcess(['list', '--sort', 'age'])).code).toBe(64)
  expect((await sandbox.runInProcess(['show', 'y'])).out).toMatch(
    /WAITED +HOLDS\n.*s +x\n1 holder at /,
  )
  const screen = sandbox.terminal(`"${process.execPath}" "${main}" watch`)
  await until(
    () =>
      /samples every.*deadlock: x, y.*[xy] +mutex.*[xy] +mutex.*hung +mutex.*a0 /s.test(screen.out),
    { what: 'troubled locks at the top' },
  )
})

it.each(['status', 'list', 'list --waiting', 'show a', 'release a --force --yes', 'recovery'])(
  'names the database when "%s" finds nothing',
  async (command) => {
    const { out, err } = await sandbox.runInProcess(command.split(' '))
    expect(out + err).toContain('holdfast/locks.db')
  },
)

it('states in the help that watch samples', async () => {
  const { out } = await sandbox.runInProcess(['watch', '--help'])
  expect(out).toMatch(/It\s+samples/)
  expect(out).not.toMatch(/each\s+change/)
})

it('spreads the scans of watch over many polls among unrelated keys', async () => {
  await open('redis')
  await holdfast.mutex('old').acquire()
  await servers[0]!.call('eval', "for i = 1, 50000 do redis.call('set', 'cache:' .. i, 1) end", '0')
  const sampler = new Sampler(holdfast, '', 500)
  expect(await sampler.locks()).toHaveLength(1)
  await holdfast.mutex('new').acquire()
  const list = vi.spyOn(holdfast, 'list')
  do {
    list.mockClear()
    expect((await sampler.locks()).map(({ name }) => name)).toContain('old')
    expect(list.mock.calls.length).toBeLessThanOrEqual(10)
  } while (sampler.isScanning)
  expect(await sampler.locks()).toHaveLength(2)
})
