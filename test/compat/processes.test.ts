import { spawn } from 'node:child_process'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { compiledLibrary } from '../support/processes/workers.ts'
import { reaper } from '../support/servers/reaper.ts'
import { RedisFixture } from './fixture.ts'

/** The compatibility layers must behave like the original packages, so both run each test. */
const ORIGIN = {
  // These import the compiled library, whose files end in .js.
  'compatibility layers': [
    `const { Redlock } = await import('./compat/redlock/index.js')`,
    `const { Mutex, RedlockMutex } = await import('./compat/redis-semaphore/index.js')`,
  ],
  'original packages': [
    `const load = (await import('node:module')).createRequire(process.cwd() + '/program.js')`,
    `const { default: Redlock } = load('redlock')`,
    `const { Mutex, RedlockMutex } = load('redis-semaphore')`,
  ],
}

describe.each(Object.entries(ORIGIN))('a program on the %s', (_, origin) => {
  let fixture: RedisFixture
  let library: string

  beforeAll(async () => {
    fixture = await RedisFixture.start()
    library = await compiledLibrary()
  })

  afterAll(async () => {
    await fixture.stop()
  })

  /** Runs a program until it exits. */
  async function run(lines: readonly string[]): Promise<{ code: number | null; errors: string }> {
    const program = [
      `import { Redis } from 'ioredis'`,
      ...origin,
      `const client = new Redis(${fixture.server.port}, '127.0.0.1')`,
      ...lines,
    ].join('\n')
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      cwd: library,
      stdio: ['ignore', 'inherit', 'pipe'],
    })
    reaper.watchProcess(child)
    const exit = new Promise<number | null>((resolve) => child.once('exit', resolve))
    const errors = await text(child.stderr)
    return { code: await exit, errors }
  }

  it('exits after quit(), and its redlock locks stay held', async () => {
    const { code, errors } = await run([
      `const redlock = new Redlock([client])`,
      `await redlock.acquire(['kept'], 60000)`,
      `await redlock.using(['used'], 5000, async () => {})`,
      `await redlock.quit()`,
    ])
    expect([code, errors]).toEqual([0, ''])
    expect(await fixture.client.pttl('kept')).toBeGreaterThan(30_000)
    expect(await fixture.client.exists('used')).toBe(0)
  })

  it('exits when its client disconnects, and its redis-semaphore locks stay held', async () => {
    const { code, errors } = await run([
      `const mutex = new Mutex(client, 'kept', { lockTimeout: 60000 })`,
      `await mutex.acquire()`,
      `await new Mutex(client, 'other').acquire()`,
      `client.disconnect()`,
    ])
    expect([code, errors]).toEqual([0, ''])
    expect(await fixture.client.pttl('mutex:kept')).toBeGreaterThan(30_000)
  })

  it('keeps working after its client reconnects', async () => {
    const { code, errors } = await run([
      `const mutex = new Mutex(client, 'again')`,
      `await mutex.acquire()`,
      `await mutex.release()`,
      `const end = new Promise((resolve) => client.once('end', resolve))`,
      `await client.quit()`,
      `await end`,
      `await client.connect()`,
      `await mutex.acquire()`,
      `await mutex.release()`,
      `await client.quit()`,
    ])
    expect([code, errors]).toEqual([0, ''])
  })

  it('crashes on an unhandled lock loss', async () => {
    const { code, errors } = await run([
      `const mutex = new Mutex(client, 'lost', { lockTimeout: 600 })`,
      `await mutex.acquire()`,
      `await client.del('mutex:lost')`,
    ])
    expect(code).toBe(1)
    expect(errors).toContain('Lost mutex for key mutex:lost')
  })

  it('gets "Connection is closed" errors after quit(), and exits', async () => {
    const { code, errors } = await run([
      `await client.quit()`,
      `await new Promise((resolve) => setTimeout(resolve, 50))`,
      `const mutex = new Mutex(client, 'late')`,
      `const said = await mutex.acquire().catch((error) => error.message)`,
      `if (said !== 'Connection is closed.') throw new Error('said ' + said)`,
      `await mutex.release()`,
      `const redlock = new Redlock([client])`,
      `const failed = await redlock.acquire(['late'], 5000).catch((error) => error)`,
      `const [stats] = await Promise.all(failed.attempts)`,
      `const against = stats.votesAgainst.get(client)?.message`,
      `if (against !== 'Connection is closed.') throw new Error('against ' + against)`,
    ])
    expect([code, errors]).toEqual([0, ''])
  })

  it('keeps a lock on three servers if one client disconnects', async () => {
    const others = [await RedisFixture.start(), await RedisFixture.start()]
    const ports = others.map(({ server }) => server.port)
    const { code, errors } = await run([
      `const more = ${JSON.stringify(ports)}.map((port) => new Redis(port, '127.0.0.1'))`,
      `let lost = 0`,
      `const onLockLost = () => { lost += 1 }`,
      // The default refresh, after 80% of the TTL, is too late on a busy machine.
      `const options = { lockTimeout: 2000, refreshInterval: 500, onLockLost }`,
      `const mutex = new RedlockMutex([client, ...more], 'm', options)`,
      `await mutex.acquire()`,
      `client.disconnect()`,
      `await new Promise((resolve) => setTimeout(resolve, 3000))`,
      `if (lost > 0 || !mutex.isAcquired) throw new Error('lost')`,
      `await mutex.release()`,
      `await mutex.acquire()`,
      `await mutex.release()`,
      `for (const each of more) each.disconnect()`,
    ])
    expect([code, errors]).toEqual([0, ''])
    for (const other of others) await other.stop()
  })

  // The original renews through the closed client, and crashes with an unhandled rejection.
  if (origin === ORIGIN['compatibility layers']) {
    it('is notified of the loss after its client disconnects, and its waiters are rejected', async () => {
      const { code, errors } = await run([
        `const lost = new Promise((resolve) => {`,
        `  globalThis.mutex = new Mutex(client, 'cut', { lockTimeout: 1500, onLockLost: resolve })`,
        `})`,
        `await mutex.acquire()`,
        `const waiting = new Mutex(client, 'cut').acquire().catch((error) => error.message)`,
        `await new Promise((resolve) => setTimeout(resolve, 100))`,
        `client.disconnect()`,
        `if ((await waiting) !== 'Connection is closed.') throw new Error(await waiting)`,
        `if (!mutex.isAcquired) throw new Error('it is held until its time is over')`,
        `const alive = setTimeout(() => {}, 5000)`,
        `const error = await lost`,
        `clearTimeout(alive)`,
        `if (error.name !== 'LostLockError' || mutex.isAcquired) throw error`,
      ])
      expect([code, errors]).toEqual([0, ''])
    })
  }
})
