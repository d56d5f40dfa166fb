// @module-tag redis
import { connect, ReplicaError } from 'holdfast'
import { expect, it } from 'vitest'
import { queueEntry } from '../../../../src/testing/contract/steps.ts'
import { enableBatching } from '../../../support/clients/holdfasts.ts'
import { startReplica, startServer, untilReplicated } from '../../../support/servers/servers.ts'
import { endFirstPause, granted, HOUR_MS, KINDS, protectedClient, TIMEOUTS } from './support.ts'

it('grants and renews nothing on a demoted primary that stays writable', async () => {
  await using server = await startServer({ args: ['--replica-read-only', 'no'] })
  await endFirstPause(server.url)
  // Each call has its own connection, because the first refusal would close a shared one.
  const open = () => protectedClient(server.url, { requestTimeoutMs: 1500 })
  await using single = await open()
  await using batched = await open()
  await using permits = await open()
  await using holder = await open()
  await enableBatching(batched.engine)
  const lease = await holder.mutex('held').acquire({ ttlMs: 60_000 })

  // The server keeps its replication ID, because it cannot synchronize.
  await server.call('replicaof', server.host, server.port)
  const calls = [
    single.mutex('a').tryAcquire(),
    ...['b', 'c', 'd', 'e'].map((name) => batched.mutex(name).tryAcquire()),
    permits.semaphore('f', { capacity: 2 }).tryAcquire(),
    lease.renew(),
  ]
  await Promise.all(calls.map((call) => expect(call).rejects.toThrow(/READONLY/)))
  expect(await server.call('keys', 'holdfast:?')).toEqual([])
  await server.call('replicaof', 'no', 'one')
})

it('renews after a rejected extension, for no longer than a failover pauses', async () => {
  await using primary = await startServer()
  await using replica = await startReplica(primary)
  await endFirstPause(primary.url)
  const ttlMs = 30_000
  const options = { ttlMs, commandTimeoutMs: 2000, requestTimeoutMs: 2000 }
  await using holdfast = await protectedClient(primary.url, options)
  const leases = await Promise.all(KINDS.map(([kind, tryLock]) => granted(tryLock(holdfast, kind))))
  await untilReplicated(primary)
  replica.pause()
  await Promise.all(
    leases.map((lease) => expect(lease.renew({ ttlMs: HOUR_MS })).rejects.toThrow(ReplicaError)),
  )
  for (const lease of leases) await lease.renew()

  // A server without the extension takes over, while the holder still uses the old primary.
  await using successor = await startServer()
  await using rival = await protectedClient(successor.url, { ttlMs })
  for (const lease of leases) {
    const error = await rival
      .mutex(lease.name)
      .acquire({ timeoutMs: 0 })
      .catch((thrown) => thrown)
    expect(lease.held).toBe(true)
    expect(lease.remainingMs).toBeLessThan(error.recovery.remainingMs)
  }
  await replica.kill()
})

it('writes in a renewal that extends nothing, so that WAIT covers it on a new connection', async () => {
  await using server = await startServer()
  await using holdfast = await connect(server.url, TIMEOUTS)
  const changes = async () =>
    Number(/rdb_changes_since_last_save:(\d+)/.exec(await server.cli('info', 'persistence'))?.[1])
  for (const kind of ['mutex', 'semaphore'] as const) {
    const entry = queueEntry(kind, { shape: { kind, capacity: 1 } })
    await holdfast.engine.acquire({ ...entry, ttlMs: HOUR_MS, wait: false })
    const before = await changes()
    await holdfast.engine.renew([entry])
    expect(await changes()).toBeGreaterThan(before)
  }
})
