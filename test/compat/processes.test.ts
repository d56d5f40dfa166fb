import { spawn } from 'node:child_process'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { reaper } from '../support/reaper.ts'
import { compiledLibrary } from '../support/workers.ts'
import { Setting } from './setting.ts'

/** What is expected of the doors is what the packages do that they stand for. */
const ORIGIN = {
  // Of the build, whose files end otherwise than these.
  doors: [
    `const { Redlock } = await import('./compat/redlock/index.js')`,
    `const { Mutex, RedlockMutex } = await import('./compat/redis-semaphore/index.js')`,
  ],
  packages: [
    `const load = (await import('node:module')).createRequire(process.cwd() + '/program.js')`,
    `const { default: Redlock } = load('redlock')`,
    `const { Mutex, RedlockMutex } = load('redis-semaphore')`,
  ],
}

describe.each(Object.entries(ORIGIN))('a program on the %s', (_, origin) => {
  let setting: Setting
  let library: string

  beforeAll(async () => {
    setting = await Setting.start()
    library = await compiledLibrary()
  })

  afterAll(async () => {
    await setting.stop()
  })

  /** Runs a program until it ends by itself. */
  async function run(lines: readonly string[]): Promise<{ code: number | null; errors: string }> {
    const program = [
      `import { Redis } from 'ioredis'`,
      ...origin,
      `const client = new Redis(${setting.server.port}, '127.0.0.1')`,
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

  it('ends after quit(), and what it locked with redlock stays locked', async () => {
    const { code, errors } = await run([
      `const redlock = new Redlock([client])`,
      `await redlock.acquire(['kept'], 60000)`,
      `await redlock.using(['used'], 5000, async () => {})`,
      `await redlock.quit()`,
    ])
    expect([code, errors]).toEqual([0, ''])
    expect(await setting.client.pttl('kept')).toBeGreaterThan(30_000)
    expect(await setting.client.exists('used')).toBe(0)
  })

  it('ends with its client, and what it locked with redis-semaphore stays locked', async () => {
    const { code, errors } = await run([
      `const mutex = new Mutex(client, 'kept', { lockTimeout: 60000 })`,
      `await mutex.acquire()`,
      `await new Mutex(client, 'other').acquire()`,
      `client.disconnect()`,
    ])
    expect([code, errors]).toEqual([0, ''])
    expect(await setting.client.pttl('mutex:kept')).toBeGreaterThan(30_000)
  })

  it('works on with a client that was connected again', async () => {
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

  it('ends with the loss of a lock that nobody handles', async () => {
    const { code, errors } = await run([
      `const mutex = new Mutex(client, 'lost', { lockTimeout: 600 })`,
      `await mutex.acquire()`,
      `await client.del('mutex:lost')`,
    ])
    expect(code).toBe(1)
    expect(errors).toContain('Lost mutex for key mutex:lost')
  })

  it('is answered after quit() as the original answers it, and ends', async () => {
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

  it('keeps a lock on three servers when the client of one ends', async () => {
    const others = [await Setting.start(), await Setting.start()]
    const ports = others.map(({ server }) => server.port)
    const { code, errors } = await run([
      `const more = ${JSON.stringify(ports)}.map((port) => new Redis(port, '127.0.0.1'))`,
      `let lost = 0`,
      `const onLockLost = () => { lost += 1 }`,
      // By default it is renewed after four fifths of the time, too late for a busy machine.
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

  // The original asks the closed client to renew, which ends the process: nobody catches that.
  if (origin === ORIGIN.doors) {
    it('hears of the loss of a lock whose client has ended, and who waited is answered', async () => {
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
