// @module-tag redis
import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, expect, it } from 'vitest'
import * as scripts from '../../../../src/engines/redis/scripts.generated.ts'
import { codeOf } from '../../../support/docs/blocks.mjs'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../../support/servers/servers-under-test.ts'
import { until } from '../../../support/until.ts'

const rules = codeOf('redisAcl').trim().split(/\s+/)
const permissions = rules.filter((rule) => /^[~&+]/.test(rule))

/** Without these, a waiter polls or a write takes longer, but locks still work. */
const dispensable = ['&holdfast:grants:*', '+publish', '+subscribe', '+ping', '+wait']

describeOnce('docs/engines/redis-permissions.md', () => {
  it('allows every command of the scripts, and no other', () => {
    const sources = Object.values(scripts).map(({ source }) => source)
    const called = sources.flatMap((source) =>
      [...source.matchAll(/redis\.p?call\(\s*'([A-Z]+)'/g)].map(([, name = '']) => name),
    )
    const beside = ['+evalsha', '+eval', '+subscribe', '+ping', '+scan', '+wait']
    // Only on a Cluster, which has a line of its own in the table.
    const elsewhere = new Set(['SPUBLISH'])
    const wanted = new Set([
      ...called.filter((name) => !elsewhere.has(name)).map((name) => `+${name.toLowerCase()}`),
      ...beside,
    ])
    expect(new Set(permissions.filter((rule) => rule.startsWith('+')))).toEqual(wanted)
  })
})

/** Runs every lock operation and records the failures. */
class Exercise {
  readonly failures: string[] = []
  readonly #a: Holdfast
  readonly #b: Holdfast
  readonly #server: RunningServer
  /** A suffix for every name, so that several exercises can run concurrently. */
  readonly #own: string

  constructor(a: Holdfast, b: Holdfast, server: RunningServer, own: string) {
    this.#own = own
    this.#a = a
    this.#b = b
    this.#server = server
    for (const each of [a, b]) {
      each.on('error', ({ error }) => this.failures.push(String(error)))
      each.on('jeopardy', ({ error }) => this.failures.push(String(error)))
    }
  }

  async run(): Promise<void> {
    for (const name of ['plain', 'br{ac}es', 'odd}{']) await this.#handOver(name + this.#own)
    await this.#shares()
    await this.#rest()
  }

  async #try<T>(work: () => Promise<T>): Promise<T | undefined> {
    try {
      return await work()
    } catch (error) {
      this.failures.push(String(error))
      return undefined
    }
  }

  async #handOver(name: string): Promise<void> {
    const [first, second] = [this.#a.mutex(name), this.#b.mutex(name)]
    const lease = await this.#try(() => first.tryAcquire())
    const waits = this.#try(() => second.acquire({ timeoutMs: 4000, ttlMs: 2000 }))
    await this.#try(() => second.tryAcquire())
    await this.#try(() => this.#leaveQueue(name))
    await this.#try(() => this.#a.inspect(name))
    if (lease) await this.#try(() => lease.renew())
    if (lease) await this.#try(() => lease.release())
    const next = await waits
    if (next) await this.#try(() => next.release())
  }

  async #leaveQueue(name: string): Promise<void> {
    const controller = new AbortController()
    this.#a.on('waiting', () => controller.abort(new Error('enough')))
    const waits = this.#a.mutex(name).acquire({ signal: controller.signal, timeoutMs: 2000 })
    await waits.catch((error: unknown) => {
      if (error !== controller.signal.reason) throw error
    })
  }

  async #shares(): Promise<void> {
    const semaphore = this.#a.semaphore(`shared${this.#own}`, { capacity: 2 })
    const leases = [await this.#try(() => semaphore.tryAcquire())]
    leases.push(await this.#try(() => semaphore.tryAcquire()))
    const waits = this.#try(() => semaphore.acquire({ timeoutMs: 4000, ttlMs: 2000 }))
    await this.#try(() => this.#b.inspect(`shared${this.#own}`))
    for (const lease of leases) if (lease) await this.#try(() => lease.renew())
    for (const lease of leases) if (lease) await this.#try(() => lease.release())
    const next = await waits
    if (next) await this.#try(() => next.release())
    await this.#try(() => semaphore.tryAcquire())
    await this.#try(() => this.#b.forceRelease(`shared${this.#own}`))
    const read = await this.#try(() =>
      this.#a.readWriteLock(`config${this.#own}`).read.tryAcquire(),
    )
    if (read) await this.#try(() => read.release())
  }

  async #rest(): Promise<void> {
    const kept = { minHoldMs: 50, lockDelayMs: 50, ttlMs: 10_000 }
    const lease = await this.#try(() => this.#a.mutex(`kept${this.#own}`).tryAcquire(kept))
    if (lease) await this.#try(() => lease.release())
    await this.#try(() => this.#a.list())
    await this.#server.call('rpush', `holdfast:occupied${this.#own}`, 'x')
    await this.#try(async () => {
      const code = await this.#a
        .mutex(`occupied${this.#own}`)
        .tryAcquire()
        .then(String, errorCodeOf)
      expect(code).toBe('HOLDFAST_SHAPE_MISMATCH')
    })
    await this.#server.call('del', `holdfast:occupied${this.#own}`)
  }
}

const errorCodeOf = (error: unknown): string => {
  const { code } = error as { code?: string }
  if (code === 'HOLDFAST_SHAPE_MISMATCH') return code
  throw error
}
describeServers('a user with minimal permissions', (name) => {
  let server: RunningServer
  let users = 0
  beforeAll(async () => {
    server = await startServer({ server: name })
  })
  afterAll(() => server.stop())

  /** What fails for a user with these rules. */
  async function failures(given: readonly string[]): Promise<string[]> {
    users += 1
    const user = `user${users}`
    await server.call('acl', 'setuser', user, 'reset', 'on', '>pw', ...given)
    const url = server.url.replace('redis://', `redis://${user}:pw@`)
    const open = async () => await connect(url, { requestTimeoutMs: 300, commandTimeoutMs: 10_000 })
    let a: Holdfast | undefined
    let b: Holdfast | undefined
    try {
      a = await open()
      b = await open()
      const exercise = new Exercise(a, b, server, user)
      await exercise.run()
      return exercise.failures
    } catch (error) {
      return [String(error)]
    } finally {
      await a?.close()
      await b?.close()
    }
  }

  it('can do everything with the ACL in docs/engines/redis-permissions.md', async () => {
    // Also cover scripts that the server has not cached yet.
    await server.call('script', 'flush')
    expect(await failures(rules)).toEqual([])
    await until(async () => (await server.cli('keys', '*~line*')) === '', { what: 'empty queues' })
  })

  it('sets its client name without an extra permission', async () => {
    await server.call('acl', 'setuser', 'named', 'reset', 'on', '>pw', ...rules)
    const access = { username: 'named', password: 'pw', connectionName: 'nightly' }
    const client = new Redis({ host: server.host, port: server.port, ...access, lazyConnect: true })
    await using one = createHoldfast({ engine: redis(client) })
    await one.mutex('job').run(async () => {
      expect(await server.cli('client', 'list')).toMatch(/ name=nightly .* user=named /)
    })
  })

  const needed = permissions.filter((permission) => !dispensable.includes(permission))
  it.each(['+eval'])(
    'gets an error that names the missing %s when a script must be loaded',
    async (permission) => {
      await server.call('script', 'flush')
      const errors = await failures(rules.filter((rule) => rule !== permission))
      expect(errors[0]).toMatch(/the ACL is missing \+eval:/)
    },
  )

  const others = needed.filter((permission) => permission !== '+eval')
  it.concurrent.each(others)(
    'gets an error that names what is missing without %s',
    async (permission) => {
      const errors = await failures(rules.filter((rule) => rule !== permission))
      expect(errors).not.toEqual([])
      const wanted = permission.startsWith('+')
        ? new RegExp(`'${permission.slice(1)}'|\\${permission}\\b`)
        : / key/
      expect(errors.filter((each) => wanted.test(each))).not.toEqual([])
      for (const each of errors) expect(each).not.toMatch(/LeaseLostError/)
    },
  )

  it.concurrent.each(dispensable)('can still use locks without %s', async (permission) => {
    expect(await failures(rules.filter((rule) => rule !== permission))).toEqual([])
  })
})
