// @module-tag full
import { once } from 'node:events'
import { createServer } from 'node:net'
import { connect, createHoldfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { describe, expect, it, onTestFinished } from 'vitest'
import { ReplyReader } from '../../../src/engines/redis/clients/protocol/reply-reader.ts'
import { pollingWaiters } from '../../support/clients/holdfasts.ts'
import { startProxy } from '../../support/network/proxy.ts'
import { startCluster } from '../../support/servers/cluster.ts'
import { startTwemproxy } from '../../support/servers/proxies.ts'
import {
  freePort,
  type ServerName,
  startReplica,
  startServer,
} from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import {
  cutReplication,
  endFirstPause,
  granted,
  HOUR_MS,
  KINDS,
  protectedClient,
  TIMEOUTS,
} from './recovery/support.ts'

function redis6(name: ServerName): void {
  it('renews every kind of lease, even if the server is out of memory', async () => {
    await using server = await startServer({ server: name })
    await using holdfast = await connect(server.url, TIMEOUTS)
    for (const [kind, tryLock] of KINDS) {
      const lease = await granted(tryLock(holdfast, kind))
      await server.call('config', 'set', 'maxmemory', 1)
      await expect(tryLock(holdfast, 'new')).rejects.toThrow('out of memory')
      await lease.renew({ ttlMs: HOUR_MS })
      expect(await server.call('pttl', `holdfast:${kind}`)).toBeGreaterThan(HOUR_MS / 2)
      expect(await lease.release()).toBe(true)
      await server.call('config', 'set', 'maxmemory', 0)
    }
    expect((await holdfast.diagnose()).map(({ code }) => code)).not.toContain('server-version')
  })

  it('keeps a lease exclusive through a failover that loses it', async () => {
    await using primary = await startServer({ server: name })
    await using replica = await startReplica(primary)
    await using address = await startProxy({ targetPort: primary.port })
    await endFirstPause(primary.url)
    await using holder = await protectedClient(address.url, { ttlMs: 60_000 })
    await holder.mutex('first').run(() => {})
    await cutReplication(primary, replica)
    const leases = await Promise.all(KINDS.map(([kind, tryLock]) => granted(tryLock(holder, kind))))
    await primary.kill()
    await replica.call('replicaof', 'no', 'one')
    expect(await replica.call('exists', 'holdfast:mutex')).toBe(0)
    await using rival = await protectedClient(replica.url)
    for (const [kind, tryLock] of KINDS) expect(await tryLock(rival, kind)).toBe(null)
    address.retarget(replica.port)
    for (const lease of leases) await lease.renew()
    await endFirstPause(replica.url)
    await using later = await protectedClient(replica.url)
    for (const [kind, tryLock] of KINDS) expect(await tryLock(later, kind)).toBe(null)
    expect(await later.mutex('unrelated').tryAcquire()).not.toBe(null)
  })

  it('notifies waiters on a Cluster, which has no sharded channels', async () => {
    await using cluster = await startCluster({ server: name })
    const url = `redis+cluster://127.0.0.1:${cluster.nodes[0]?.port}`
    await using holder = await connect(url, TIMEOUTS)
    await using waiter = await connect(url, TIMEOUTS)
    const lease = await holder.mutex('m').acquire()
    const next = waiter.mutex('m').acquire()
    await until(async () => (await holder.inspect('m'))?.waiting, { what: 'the waiter' })
    // Nodes that do not own the slot reject the command.
    const polling = () =>
      Promise.any(cluster.nodes.map(({ server }) => pollingWaiters(server, 'm')))
    await until(async () => (await polling()) === 0, { what: 'its subscription' })
    await lease.release()
    expect(await holder.mutex('m').tryAcquire()).toBe(null)
    expect((await next).fence).toBeGreaterThan(lease.fence)
    expect((await holder.diagnose()).map(({ code }) => code)).not.toContain('missing-command')
  })
}

describe.concurrent('Redis 6.0', { tags: ['redis-6.0'] }, () => redis6('redis-6.0'))
describe.concurrent('Redis 6.2', { tags: ['redis-6.2'] }, () => redis6('redis-6.2'))

describe('an unsupported server', { tags: ['redis-6.0'] }, () => {
  /** The same error must come from a URL and from a client that connects on first use. */
  async function expectRefusal(url: string, message: RegExp): Promise<void> {
    const error = { transient: false, outcome: 'none', message: expect.stringMatching(message) }
    await expect(connect(url, TIMEOUTS)).rejects.toMatchObject(error)
    const { requestTimeoutMs, ...timeouts } = TIMEOUTS
    const engine = redis(new Redis(url, { lazyConnect: true }), timeouts)
    await using holdfast = createHoldfast({ engine, requestTimeoutMs })
    await expect(holdfast.mutex('m').acquire()).rejects.toMatchObject(error)
    await expect(holdfast.mutex('m').acquire()).rejects.toMatchObject(error)
  }

  // Neither Debian nor conda-forge offers Redis 5.
  it('is named if it replies to the access check like Redis 5', async () => {
    const info = '# Server\r\nredis_version:5.0.14\r\nredis_mode:standalone\r\n'
    const replies: Record<string, string> = {
      auth: "-ERR wrong number of arguments for 'auth' command",
      ping: '+PONG',
      info: `$${info.length}\r\n${info}`,
    }
    const port = await freePort()
    const server = createServer((socket) => {
      const reader = new ReplyReader((command) => {
        const [name = ''] = command as string[]
        socket.write(`${replies[name.toLowerCase()] ?? `-ERR unknown command \`${name}\``}\r\n`)
      })
      socket.on('data', (bytes: Buffer) => reader.read(bytes, bytes.length)).on('error', () => {})
    }).listen(port, '127.0.0.1')
    onTestFinished(() => void server.close())
    await once(server, 'listening')
    await expectRefusal(`redis://127.0.0.1:${port}`, /upgrade to Redis 6\.0.*Redis 5\.0\.14/)
    await expectRefusal(`redis://app:secret@127.0.0.1:${port}`, /upgrade to Redis 6\.0/)
  })

  it('is not assumed just because HELLO is disabled', async () => {
    await using server = await startServer({
      server: 'redis-6.0',
      args: ['--rename-command', 'hello', ''],
    })
    await using holdfast = await connect(server.url, TIMEOUTS)
    expect(await holdfast.mutex('m').run(() => 'ran')).toBe('ran')
  })

  it('is named if it is twemproxy, with or without a password', {
    tags: ['nutcracker'],
  }, async () => {
    await using server = await startServer({ server: 'redis-6.0' })
    await using open = await startTwemproxy([server.port])
    await using secured = await startTwemproxy([server.port], 'secret')
    await expectRefusal(`redis://127.0.0.1:${open.port}`, /twemproxy.*connect directly/)
    await expectRefusal(`redis://:secret@127.0.0.1:${secured.port}`, /twemproxy.*connect directly/)
  })
})
