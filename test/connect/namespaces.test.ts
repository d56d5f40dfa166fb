// @module-tag isolated
// @module-tag redis
// @module-tag postgresql

import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { guard } from 'holdfast/postgres'
import { runTick } from 'holdfast/schedule'
import pg from 'pg'
import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { COMMAND_SPECS } from '../../src/cli/specs/index.ts'
import { clockOf } from '../../src/connect/capabilities.ts'
import { freshName, queueEntry } from '../../src/testing/contract/steps.ts'
import { CliSandbox, main } from '../cli/support.ts'
import { exercises } from '../support/clients/matrix.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'
import { RARELY } from './sharing.ts'

const urls = { memory: 'memory:', sqlite: '', redis: '', postgres: '', quorum: '' }
const OPTIONS = { ttlMs: 60_000, commandTimeoutMs: 10_000 }
const sandbox = new CliSandbox()
let redis: RunningServer

beforeAll(async () => {
  const postgres = await startPostgres()
  const nodes = await Promise.all([startServer(), startServer(), startServer()])
  ;[redis] = nodes
  urls.sqlite = `sqlite:${sandbox.file('locks.db')}`
  urls.redis = redis.url
  urls.postgres = postgres.url
  urls.quorum = `quorum:${nodes.map(({ url }) => `${url}/1`).join(',')}`
  return async () => {
    sandbox.dispose()
    await Promise.all([postgres[Symbol.asyncDispose](), ...nodes.map((node) => node.stop())])
  }
})

const optionsFor = (engine: string) =>
  engine === 'quorum' ? { ...OPTIONS, nodeTimeoutMs: 10_000 } : OPTIONS

function open(engine: keyof typeof urls, namespace?: string): Holdfast {
  const url = urls[engine] + (namespace === undefined ? '' : `?namespace=${namespace}`)
  const holdfast = createHoldfast({ url, ...optionsFor(engine) })
  onTestFinished(() => holdfast.close())
  return holdfast
}

async function namesOf(holdfast: Holdfast): Promise<string[]> {
  const names: string[] = []
  for await (const name of holdfast.names({ limit: 1 })) names.push(name)
  return names.sort()
}

it.each(['memory', 'sqlite', 'redis', 'postgres'] as const)(
  '%s accepts a front claim even if a wrapper drops front',
  async (engine) => {
    const holdfast = open(engine, 'front')
    for (const kind of ['mutex', 'semaphore'] as const) {
      for (const form of [{ front: true, ticket: 0 }, { ticket: 0 }]) {
        const name = freshName()
        const claim = (more = {}) =>
          holdfast.engine.acquire({
            ...queueEntry(name, { shape: { kind, capacity: 1 } }),
            wait: true,
            ...more,
          })
        await claim()
        await claim()
        expect(await claim(form)).toMatchObject({ state: 'waiting', ahead: 0 })
        expect(await claim()).toMatchObject({ state: 'waiting', ahead: 2 })
      }
    }
  },
)

describe.each(['memory', 'sqlite', 'redis', 'postgres', 'quorum'] as const)('%s', (engine) => {
  it('separates locks, even if namespace and name concatenate to the same text', async () => {
    const users = [undefined, 'a', 'a:b', 'é'.repeat(50)].map((name) => open(engine, name))
    const names = ['\0'.repeat(1024), 'a:b:c', 'b:c', 'c']
    for (const holdfast of users) {
      expect(await namesOf(holdfast)).toEqual([])
      for (const name of names) await holdfast.mutex(name).acquire({ timeoutMs: 0 })
    }
    expect(await open(engine, 'a').mutex('c').tryAcquire()).toBeNull()
    for (const holdfast of users) {
      expect(await namesOf(holdfast)).toEqual(names)
      expect(await holdfast.forceRelease('c')).toMatchObject({ name: 'c', broken: [{}] })
    }
  })

  it('hands off between a lazy and an eager connection', async () => {
    const lazy = open(engine, 'handoff')
    await using eager = await connect(urls[engine], { ...optionsFor(engine), namespace: 'handoff' })
    expect(lazy.engine.guarantees).toEqual(eager.engine.guarantees)
    expect(lazy.engine.detectsDeadHolders).toBe(engine === 'sqlite' || undefined)
    expect(eager.engine.detectsDeadHolders).toBe(lazy.engine.detectsDeadHolders)
    expect(clockOf(lazy.engine)).toBe(clockOf(eager.engine))
    expect(typeof lazy.engine.records).toBe(typeof eager.engine.records)
    expect((await lazy.status()).location).toEqual(eager.location)
    for (const [kind, exercise] of exercises) {
      if (engine !== 'quorum' || kind === 'mutex') await exercise(lazy, eager, kind)
    }
  })
})

describe.each(['memory', 'sqlite', 'redis', 'postgres'] as const)('features on %s', (engine) => {
  it('separates results, jobs and owned locks', async () => {
    for (const namespace of ['staging', undefined, 'production']) {
      const holdfast = open(engine, namespace)
      const result = String(namespace)
      expect(await holdfast.once('key', () => result, { keepMs: 60_000 })).toBe(result)
      expect(await holdfast.once('key', () => 'again', { keepMs: 60_000 })).toBe(result)
      expect(await holdfast.jobs()).toEqual([])
      expect(await runTick(holdfast, 'job', RARELY, () => {})).toMatchObject({ ran: true })
      expect(await holdfast.jobs()).toMatchObject([{ name: 'job' }])
      const owned = holdfast.mutex('page').ownedBy('ada')
      expect(await owned.release()).toBe(false)
      expect(await owned.tryAcquire({ ttlMs: 60_000 })).not.toBeNull()
    }
  })

  it('reports errors and deadlocks with the names that callers use', async () => {
    const holdfast = open(engine, 'stuck')
    const mutex = holdfast.mutex('a')
    void mutex.run(() => Promise.all([mutex.acquire(), mutex.acquire()])).catch(() => {})
    await until(async () => (await holdfast.inspect('a'))?.waiting === 2, { what: 'the waiters' })
    expect(await holdfast.deadlocks()).not.toEqual([])
    expect(await open(engine).deadlocks()).toEqual([])
    expect(JSON.stringify(await holdfast.status())).not.toContain('holdfast-ns')
    await expect(holdfast.semaphore('a', { capacity: 2 }).acquire()).rejects.toMatchObject({
      lock: 'a',
      message: expect.stringContaining('Lock "a"'),
    })
  })
})

it('guards a transaction with the lock of its own namespace', async () => {
  const [staging, operator] = [open('postgres', 'guard'), open('postgres', 'guard')]
  const client = new pg.Client(urls.postgres)
  await client.connect()
  onTestFinished(() => client.end())
  const lease = await staging.mutex('row').acquire()
  await client.query('BEGIN')
  await guard(lease, client)
  await operator.forceRelease('row')
  expect(await operator.mutex('row').tryAcquire()).toBeNull()
  expect(await open('postgres').mutex('row').tryAcquire()).not.toBeNull()
  await expect(guard(lease, client)).rejects.toThrow('on lock row ')
})

it('warns that ?schema= separates nothing on PostgreSQL', async () => {
  using warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  await using holdfast = await connect(`${urls.postgres}?schema=staging`, OPTIONS)
  await holdfast.mutex('schema').acquire()
  expect(await open('postgres').mutex('schema').tryAcquire()).toBeNull()
  expect(JSON.stringify(warning.mock.calls)).toMatch(/schema.*namespace/)
})

it('refuses ?prefix= on PostgreSQL, where it would separate nothing', async () => {
  await expect(connect(`${urls.postgres}?prefix=staging`)).rejects.toThrow(/prefix.*namespace/)
})

describe('the CLI', () => {
  it('shares a lock with SET NX under an empty prefix', async () => {
    await redis.call('set', 'report', 'other', 'nx', 'px', 600_000)
    for (const args of [[redis.url, '--prefix', ''], [`"${redis.url}?prefix="`]]) {
      const run = sandbox.holdfast([
        'run',
        '-n',
        '-E',
        '17',
        '--url',
        ...args,
        'report',
        '--',
        'true',
      ])
      expect(await run.end()).toMatchObject({ code: 17 })
    }
    const watch = sandbox.holdfast([
      'watch',
      '--url',
      redis.url,
      '--key-prefix',
      '',
      '--prefix',
      'rep',
    ])
    await until(() => watch.out.includes('report'), { what: 'the lock' })
    watch.kill('SIGKILL')
  })

  it.each(['sqlite', 'password'])('passes flags to a nested command (%s)', async (kind) => {
    await redis.call('acl', 'setuser', 'app', 'on', '>s3cret', 'allkeys', 'allchannels', '+@all')
    const env = {
      HOLDFAST_URL: kind === 'sqlite' ? 'sqlite:' : redis.url.replace('//', '//app:s3cret@'),
    }
    const flags = ['--namespace', 'nested', '--command-timeout', '10s']
    const list = `"${process.execPath}" "${main}" list --names`
    const script = `${list}; ${list} --namespace other`
    const run = sandbox.holdfast(['run', ...flags, 'outer', '-c', script], env)
    expect(await run.end()).toMatchObject({ code: 0, out: 'outer\n' })
  })

  it.each([
    ['host=localhost password=s3cret', 'libpq'],
    ['sqlite:~/locks.db', 'only a shell expands'],
    ['sqlite:?namespace=', 'namespace must'],
  ])('reports %s as a usage error', async (url, cause) => {
    const { code, err } = await sandbox.holdfast(['list', '--url', url]).end()
    expect({ code, err }).toEqual({ code: 64, err: expect.stringContaining(cause) })
    expect(err).not.toContain('s3cret')
  })

  it('has the connection flags, once each, in every command with --url', () => {
    for (const { name, options } of COMMAND_SPECS.filter((spec) => spec.name !== 'demo')) {
      const flags = options.map((option) => option.name)
      expect(flags.includes('namespace'), name).toBe(flags.includes('url'))
      expect(flags, name).toEqual([...new Set(flags)])
    }
  })
})
