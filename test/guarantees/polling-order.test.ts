// @module-tag mocks
import { mkdtempSync, watch } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect, type Holdfast, type Lease } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { startWorker } from '../support/processes/workers.ts'
import { startCluster } from '../support/servers/cluster.ts'
import { startPgBouncer, startPostgres } from '../support/servers/postgres.ts'
import { reaper } from '../support/servers/reaper.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

vi.mock('node:fs', async (original) => ({
  ...(await original<object>()),
  watch: vi.fn(() => {
    throw new Error('ENOSPC: System limit for number of file watchers reached')
  }),
}))

const OPTIONS = { commandTimeoutMs: 10_000, requestTimeoutMs: 30_000 }

const KINDS: Record<string, (holdfast: Holdfast, name: string) => Promise<Lease>> = {
  mutex: (holdfast, name) => holdfast.mutex(name).acquire(),
  delayed: (holdfast, name) => holdfast.mutex(name, { lockDelayMs: 1 }).acquire(),
  semaphore: (holdfast, name) => holdfast.semaphore(name, { capacity: 3 }).acquire({ permits: 2 }),
  write: (holdfast, name) => holdfast.readWriteLock(name).write.acquire(),
  election: (holdfast, name) => holdfast.election(name).campaign(),
}

/** A holder that releases and at once acquires again must come after both earlier waiters. */
async function expectFifo(
  openWaiter: () => Promise<Holdfast>,
  openHolder = openWaiter,
): Promise<void> {
  await using holder = await openHolder()
  await using first = await openWaiter()
  await using second = await openWaiter()
  await Promise.all(
    Object.entries(KINDS).map(async ([name, acquire]) => {
      const order: Holdfast[] = []
      const takeTurn = async (holdfast: Holdfast) => {
        const lease = await acquire(holdfast, name)
        order.push(holdfast)
        await lease.release()
      }
      const lease = await acquire(holder, name)
      const turns: Promise<void>[] = []
      for (const waiter of [first, second]) {
        turns.push(takeTurn(waiter))
        const isQueued = async () => (await holder.inspect(name))?.waiting === turns.length
        await until(isQueued, { what: `a waiter for ${name}` })
      }
      await lease.release()
      await Promise.all([...turns, takeTurn(holder)])
      expect(
        [first, second, holder].map((each) => order.indexOf(each)),
        name,
      ).toEqual([0, 1, 2])
    }),
  )
}

async function restrictedUrl(server: RunningServer, rule: string): Promise<string> {
  await server.call('acl', 'setuser', 'app', 'on', '>secret', '~*', '&*', '+@all', rule)
  return server.url.replace('//', '//app:secret@')
}

describe('waiters that poll are served in FIFO order', () => {
  describe.concurrent('on Redis', { tags: ['redis'] }, () => {
    it.each(['resetchannels', '-subscribe'])('with the ACL rule %s', async (rule) => {
      await using server = await startServer()
      const url = await restrictedUrl(server, rule)
      await expectFifo(() => connect(url, OPTIONS))
    })

    it('if only the holder lacks channel permissions', async () => {
      await using server = await startServer()
      const url = await restrictedUrl(server, 'resetchannels')
      await expectFifo(
        () => connect(server.url, OPTIONS),
        () => connect(url, OPTIONS),
      )
    })

    it('on a Cluster', async () => {
      await using cluster = await startCluster()
      const [url = ''] = await Promise.all(
        cluster.nodes.map(({ server }) => restrictedUrl(server, '-ssubscribe')),
      )
      await expectFifo(() => connect(url.replace('redis:', 'redis+cluster:'), OPTIONS))
    })

    it('and a killed one blocks the queue only until its grant expires', async () => {
      await using server = await startServer()
      const url = await restrictedUrl(server, 'resetchannels')
      await using holdfast = await connect(url, OPTIONS)
      const lease = await holdfast.mutex('m').acquire()
      await using waiter = await startWorker({ url, options: { ...OPTIONS, ttlMs: 3_600_000 } })
      waiter.call('acquire', { lock: 'm' }).catch(() => {})
      await until(async () => (await holdfast.inspect('m'))?.waiting, { what: 'the waiter' })
      await waiter.kill()
      await lease.release()
      const remainingMs = await server.call('pttl', 'holdfast:m')
      expect(remainingMs).toBeGreaterThan(0)
      expect(remainingMs).toBeLessThanOrEqual(10_000)
    })
  })

  it('on PostgreSQL without a listener', { tags: ['postgresql', 'pgbouncer'] }, async () => {
    await using server = await startPostgres()
    await expectFifo(() => connect(server.url, { ...OPTIONS, direct: false }))
    await using pooler = await startPgBouncer(server)
    await expectFifo(() => connect(pooler.url, OPTIONS))
  })

  it('on SQLite without file watchers', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-polling-'))
    reaper.watchFolder(folder)
    await expectFifo(() => connect(`sqlite:${folder}/locks.db`))
    expect(watch).toHaveBeenCalled()
  })
})
