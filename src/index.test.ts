// @module-tag isolated
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { memory } from './engines/memory/index.ts'
import { defaultPath } from './engines/sqlite/paths.ts'
import { connect, createHoldfast } from './index.ts'
import { SimulatedClock } from './testing/index.ts'

describe('connect without a URL', () => {
  let home: string

  beforeEach(() => {
    home = mkdtempSync(join(tmpdir(), 'holdfast-home-'))
    vi.stubEnv('HOME', home)
    vi.stubEnv('LOCALAPPDATA', home)
    vi.stubEnv('XDG_STATE_HOME', join(home, 'state'))
    vi.stubEnv('HOLDFAST_URL', undefined)
  })
  afterEach(() => {
    vi.unstubAllEnvs()
    rmSync(home, { recursive: true, force: true })
  })

  it.each([undefined, '', ' \n'])(
    'rejects if HOLDFAST_URL is %j, and creates no file',
    async (url) => {
      vi.stubEnv('HOLDFAST_URL', url)
      for (const given of [[], [{ ttlMs: 1000 }], [{ url: undefined }]] as [][]) {
        const attempt = connect(...given)
        await expect(attempt).rejects.toThrow(TypeError)
        await expect(attempt).rejects.toThrow(/HOLDFAST_URL is unset or empty.*the URL 'sqlite:'/)
      }
      expect(readdirSync(home)).toEqual([])
    },
  )

  it('uses the per-user SQLite file if HOLDFAST_URL is sqlite:', async () => {
    vi.stubEnv('HOLDFAST_URL', 'sqlite:')
    await using holdfast = await connect()
    expect(holdfast.engine.name).toBe('sqlite')
    expect(defaultPath().startsWith(home)).toBe(true)
    expect(existsSync(defaultPath())).toBe(true)
    await using same = await connect('sqlite:')
    const lease = await holdfast.mutex('m').acquire()
    expect(await same.mutex('m').tryAcquire()).toBeNull()
    await lease.release()
  })

  it('uses HOLDFAST_URL, unless a URL is passed', async () => {
    vi.stubEnv('HOLDFAST_URL', 'memory:')
    await using holdfast = await connect()
    expect(holdfast.engine.name).toBe('memory')
    await using given = await connect(`sqlite:${join(home, 'given.db')}`)
    expect(given.engine.name).toBe('sqlite')
    expect(existsSync(defaultPath())).toBe(false)
  })

  it('accepts options as its only argument', async () => {
    vi.stubEnv('HOLDFAST_URL', 'sqlite:')
    await using holdfast = await connect({ ttlMs: 4321 })
    expect(holdfast.engine.name).toBe('sqlite')
    await using lease = await holdfast.mutex('m').acquire()
    expect(lease.remainingMs).toBeLessThanOrEqual(4321)
    await expect(connect({ ttlMs: 0 })).rejects.toThrow('ttlMs must be')
    await expect(connect(null as unknown as object)).rejects.toThrow('url must be a string')
  })

  it('trims whitespace around a URL', async () => {
    vi.stubEnv('HOLDFAST_URL', '"memory:"\n')
    await using holdfast = await connect()
    expect(holdfast.engine.name).toBe('memory')
    await using given = await connect(` sqlite:${join(home, 'given.db')}\r\n`)
    expect(given.engine.name).toBe('sqlite')
    expect(readdirSync(home)).toContain('given.db')
  })

  it('notes that the file of sqlite: is private, but logs nothing, even in production', async () => {
    vi.stubEnv('NODE_ENV', 'production')
    vi.stubEnv('KUBERNETES_SERVICE_HOST', '10.0.0.1')
    using warning = vi.spyOn(process, 'emitWarning').mockReturnValue()
    const note = expect.objectContaining({ code: 'user-file', severity: 'note' })
    await using holdfast = await connect('sqlite:')
    expect(await holdfast.diagnose()).toContainEqual(note)
    await using chosen = await connect(`sqlite:${join(home, 'given.db')}`)
    expect(await chosen.diagnose()).not.toContainEqual(note)
    expect(JSON.stringify(warning.mock.calls)).not.toContain('HoldfastWarning')
  })

  it('treats url: undefined in the options as absent', async () => {
    vi.stubEnv('HOLDFAST_URL', 'memory:')
    const options = { url: undefined, ttlMs: 1000 }
    await using holdfast = await connect(options)
    expect(holdfast.engine.name).toBe('memory')
  })

  it('shares memory: between open instances, and resets it after the last closes', async () => {
    const job = () => 'done'
    const hour = { minHoldMs: 3_600_000 }
    let fence = 0
    for (let test = 0; test < 20; test++) {
      const [one, other] = await Promise.all([connect('memory:'), connect('memory:')])
      const next = await one.mutex('fence').run((lease) => lease.fence)
      expect(next).toBeGreaterThan(fence)
      fence = next
      expect(await one.mutex('report').tryRun(job, hour)).toMatchObject({ ran: true })
      await one.close()
      expect(await other.mutex('report').tryRun(job, hour)).toMatchObject({ ran: false })
      await other.close()
    }
  })

  it('names HOLDFAST_URL in the error if it is invalid', async () => {
    vi.stubEnv('HOLDFAST_URL', 'localhost')
    await expect(connect()).rejects.toMatchObject({
      code: 'HOLDFAST_UNSUPPORTED',
      message: expect.stringContaining('HOLDFAST_URL'),
    })
  })

  it('rejects an undefined URL instead of using HOLDFAST_URL', async () => {
    vi.stubEnv('HOLDFAST_URL', 'sqlite:')
    const missing = undefined
    await expect(connect(missing)).rejects.toThrow('got undefined. Set the environment variable')
    await expect(connect(missing, {})).rejects.toThrow(TypeError)
    expect(existsSync(defaultPath())).toBe(false)
  })

  it('accepts a URL object, and does not mistake a client for options', async () => {
    vi.stubEnv('HOLDFAST_URL', 'sqlite:')
    await using holdfast = await connect(new URL('memory:'))
    expect(holdfast.engine.name).toBe('memory')
    // If it were treated as options, the locks would go to the default file.
    const client = { call: () => undefined } as never
    await expect(connect(client)).rejects.toThrow('redis() was given an object of class Object')
    const pool = { execute: () => undefined, hGet: () => undefined, isOpen: true } as never
    await expect(connect(pool)).rejects.toThrow('a node-redis pool')
    await expect(connect(Promise.resolve(client) as never)).rejects.toThrow(
      'a promise: await it first',
    )
    for (const [given, name] of [
      [holdfast, 'Holdfast'],
      [memory(), 'MemoryEngine'],
      [new Map(), 'Map'],
    ] as const) {
      await expect(connect(given as never)).rejects.toThrow(`got an object of class ${name}`)
    }
    expect(existsSync(defaultPath())).toBe(false)
    class Settings {
      readonly ttlMs = 5000
    }
    await using own = await connect(new Settings())
    expect(own.engine.name).toBe('sqlite')
  })

  it('suggests a scheme for an address without one', async () => {
    await expect(connect('localhost:6379')).rejects.toThrow('Did you mean redis://localhost:6379?')
  })
})

describe('connect to memory:', () => {
  it('shares one store in the process, even across copies of the package', async () => {
    await using one = await connect('memory:')
    vi.resetModules()
    const copy = await import('./index.ts')
    expect(copy.connect).not.toBe(connect)
    const other = await copy.connect('memory:')
    const lease = await one.mutex('shared').acquire()
    expect(await other.mutex('shared').tryAcquire()).toBeNull()
    const refused = other.semaphore('shared', { capacity: 2 }).tryAcquire()
    await expect(refused).rejects.toBeInstanceOf(copy.ShapeError)
    const waiting = other.mutex('shared').acquire()
    await lease.release()
    expect((await waiting).fence).toBeGreaterThan(lease.fence)
    // Closing a Holdfast releases only its own locks.
    await one.mutex('kept').acquire()
    await other.close()
    expect(await one.mutex('shared').tryAcquire()).not.toBeNull()
    expect(await one.mutex('kept').tryAcquire()).toBeNull()
  })

  it('uses a separate store for each custom clock and each memory()', async () => {
    const clock = new SimulatedClock()
    await using one = await connect('memory:', { clock })
    await using same = await connect('memory:', { clock })
    await using other = await connect('memory:')
    await using own = createHoldfast({ engine: memory() })
    await one.mutex('a').acquire()
    expect(await same.mutex('a').tryAcquire()).toBeNull()
    expect(await other.mutex('a').tryAcquire()).not.toBeNull()
    expect(await own.mutex('a').tryAcquire()).not.toBeNull()
  })
})

describe('createHoldfast', () => {
  it('points to connect if it is given a client', () => {
    expect(() => createHoldfast(new pg.Pool() as never)).toThrow('Use await connect(client).')
  })

  it('explains an invalid engine without leaking a password', () => {
    for (const given of [
      null,
      { engine: 'postgres://app:tops3cret@db/shop' },
      memory(),
      { engine: {} },
    ]) {
      const make = (): unknown => createHoldfast(given as never)
      expect(make).toThrow(
        /^engine must be an engine, got .* Alternatively, pass a URL or a client to connect/,
      )
      expect(make).not.toThrow(/tops3cret/)
    }
  })
})

describe('numeric timer handles, as in a browser', () => {
  const timers = new Map<number, NodeJS.Timeout>()

  beforeEach(() => {
    const { setTimeout, clearTimeout } = globalThis
    const start = (action: () => void, ms?: number): number => {
      timers.set(timers.size + 1, setTimeout(action, ms))
      return timers.size
    }
    vi.stubGlobal('setTimeout', start)
    vi.stubGlobal('clearTimeout', (id: number) => clearTimeout(timers.get(id)))
    vi.resetModules()
  })
  afterEach(() => {
    vi.unstubAllGlobals()
    timers.clear()
  })

  it.each(['memory:', 'sqlite:'])('work for every call on %s', async (scheme) => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-page-'))
    const fresh = await import('./index.ts')
    const url = scheme === 'memory:' ? scheme : `${scheme}${join(folder, 'locks.db')}`
    const holdfast = await fresh.connect(url)
    const mutex = holdfast.mutex('page')
    const lease = await mutex.acquire({ timeoutMs: 1000 })
    await expect(mutex.acquire({ timeoutMs: 20 })).rejects.toThrow(fresh.AcquireTimeoutError)
    expect(await mutex.tryAcquire()).toBeNull()
    expect(await lease.release()).toBe(true)
    await holdfast.close()
    rmSync(folder, { recursive: true })
  })
})
