// @module-tag redis
import { join } from 'node:path'
import { connect, type Holdfast } from 'holdfast'
import { openRedis } from 'holdfast/redis'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { connect as connectRaw } from '../../support/clients/raw-redis.ts'
import { startCluster } from '../../support/servers/cluster.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'

let server: RunningServer
let path: string
beforeAll(async () => {
  server = await startServer({ args: ['--unixsocket', 'redis.sock', '--unixsocketperm', '700'] })
  path = join(server.dir, 'redis.sock')
  await server.call('acl', 'setuser', 'app', 'on', '>sesame', '~*', '&*', '+@all')
})
afterAll(() => server.stop())

const open: Holdfast[] = []
afterEach(async () => {
  for (const holdfast of open.splice(0)) await holdfast.close()
})

async function connected(...args: Parameters<typeof connect>): Promise<Holdfast> {
  const holdfast = await connect(...args)
  open.push(holdfast)
  return holdfast
}

describe('a Unix socket', () => {
  it.each(['unix', 'redis+unix', 'valkey+unix'])(
    'can be reached with the scheme %s:',
    async (scheme) => {
      const holdfast = await connected(`${scheme}://app:sesame@${path}?db=3`)
      const lease = await holdfast.mutex('a').acquire()
      expect(await server.cli('info', 'keyspace')).toMatch(/db3:keys/)
      await lease.release()
    },
  )

  it('can be set in HOLDFAST_URL', async () => {
    const before = process.env['HOLDFAST_URL']
    process.env['HOLDFAST_URL'] = `unix://${path}`
    try {
      const holdfast = await connect()
      open.push(holdfast)
      const keys = await holdfast.mutex('from-env').run(() => server.cli('keys', '*'))
      expect(keys).toContain('from-env')
    } finally {
      if (before === undefined) delete process.env['HOLDFAST_URL']
      else process.env['HOLDFAST_URL'] = before
    }
  })
})

describe('a password function', () => {
  it('is called for each connection, and overrides the URL', async () => {
    let asked = 0
    const password = async (): Promise<string> => {
      asked += 1
      return 'sesame'
    }
    const holdfast = await connected(`redis://app:old@127.0.0.1:${server.port}`, { password })
    expect(asked).toBe(1)
    await server.call('client', 'kill', 'user', 'app')
    await until(() => holdfast.mutex('a').run(() => true), { what: 'a new connection' })
    expect(asked).toBe(2)
  })

  it.each([
    ['fails', () => Promise.reject(new Error('the vault is shut')), /the vault is shut/],
    ['gives nothing', (() => undefined) as never, /password\(\) returned undefined/],
    [
      'does not answer',
      () => new Promise<string>(() => {}),
      /credentials provider has not returned yet/,
    ],
  ])('that %s causes an error that says so', async (_, password, words) => {
    const url = `redis://app@127.0.0.1:${server.port}`
    const options = { password, requestTimeoutMs: 300, commandTimeoutMs: 200 }
    await expect(connect(url, options)).rejects.toThrow(words)
  })

  it.each([
    [{ password: '' }, /password must not be empty/],
    [{ password: 7 }, /password must be a string or a function, got a number/],
    [{ username: 7 }, /username must be a string/],
    [{ database: -1 }, /database must be/],
    [{ address: 'localhost' }, /address must be a function/],
  ])('or another option is rejected if invalid: %j', async (options, words) => {
    const made = connect(`redis://127.0.0.1:${server.port}`, options as never)
    await expect(made).rejects.toThrow(words)
  })
})

it('finds Cluster nodes that prefer hostnames but announce none', async () => {
  const args = ['--cluster-preferred-endpoint-type', 'hostname']
  await using cluster = await startCluster({ primaries: 2, args })
  const [first] = cluster.nodes
  const holdfast = await connected(`redis+cluster://127.0.0.1:${first?.port}`)
  // These names cover both nodes.
  for (const name of ['a', 'b', 'c', 'd']) await holdfast.mutex(name).run(() => {})
})

it('retries a Cluster node that has temporarily reached maxclients', async () => {
  await using cluster = await startCluster({ primaries: 1 })
  const [node] = cluster.nodes
  if (!node) throw new Error('there is no node')
  const admin = await connectRaw(node.port)
  await admin.call('config', 'set', 'maxclients', '1')
  const engine = await openRedis(`redis+cluster://127.0.0.1:${node.port}`)
  try {
    const failure: unknown = await engine.ping().catch((error: unknown) => error)
    expect(failure).toMatchObject({ transient: true })
    expect((failure as Error).message).toMatch(/max number of clients \+ cluster connections/)
    await admin.call('config', 'set', 'maxclients', '100')
    await until(() => engine.ping().then(() => true), { what: 'a free connection slot' })
  } finally {
    admin.close()
    await engine.close()
  }
})
