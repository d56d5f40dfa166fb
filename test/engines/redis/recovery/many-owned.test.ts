// @module-tag redis
import { once } from 'node:events'
import { Cluster } from 'ioredis'
import { describe, expect, it, vi } from 'vitest'
import { LockCalls } from '../../../../src/engines/redis/batching/lock-calls.ts'
import { type RunningCluster, startCluster } from '../../../support/servers/cluster.ts'
import { startSentinel } from '../../../support/servers/sentinel.ts'
import { type RunningServer, startReplica, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import {
  changeElsewhere,
  DAY,
  inBatches,
  lock,
  nextCheck,
  PATIENT,
  read,
  type Stepped,
  seats,
  steppedClient,
  untilHoursLeft,
} from './owned-support.ts'
import { cutReplication, endFirstPause, protectedClient, type Target } from './support.ts'

const FULL = { tags: ['full'] }
const MAX_IN_FLIGHT = 1000

/** Counts reclaims, and holds them back until `proceed`, as a process with little CPU would. */
function slowReclaims() {
  // oxlint-disable-next-line typescript/unbound-method -- It is called with its instance.
  const { acquire } = LockCalls.prototype
  const counts = { started: 0, inFlight: 0, maxInFlight: 0 }
  const [gate, overflow] = [new AbortController(), new AbortController()]
  const opened = once(gate.signal, 'abort')
  const spy = vi.spyOn(LockCalls.prototype, 'acquire')
  spy.mockImplementation(function (this: LockCalls, claim, lease) {
    if (lease === undefined) return acquire.call(this, claim)
    counts.started += 1
    counts.maxInFlight = Math.max(counts.maxInFlight, ++counts.inFlight)
    if (counts.inFlight > MAX_IN_FLIGHT) overflow.abort()
    return opened.then(() => acquire.call(this, claim, lease)).finally(() => counts.inFlight--)
  })
  return Object.assign(counts, {
    overflow: once(overflow.signal, 'abort'),
    proceed: () => gate.abort(),
    untilFull: () =>
      until(() => counts.inFlight >= MAX_IN_FLIGHT, { what: 'reclaims', ...PATIENT }),
    untilNone: () => until(() => counts.inFlight === 0, { what: 'the last reclaim', ...PATIENT }),
    [Symbol.dispose]() {
      gate.abort()
      spy.mockRestore()
    },
  })
}

function hostsOf({ addresses }: Pick<RunningCluster, 'addresses'>): string {
  return addresses.map(({ host, port }) => `${host}:${port}`).join(',')
}

async function acquireAll(holdfast: Stepped, names: string[]): Promise<void> {
  await inBatches(names, (name) => lock(holdfast, name).acquire())
}

async function countMissing(server: RunningServer, names: string[]): Promise<number> {
  return (await read(server, 'exists', names)).filter((exists) => exists === 0).length
}

/** Runs heartbeats until the server has every lock. */
async function untilRestored(server: RunningServer, holdfast: Stepped, names: string[]) {
  const isRestored = async () => {
    holdfast.startBeat()
    return (await countMissing(server, names)) === 0
  }
  await until(isRestored, { what: 'every restore', ...PATIENT, everyMs: 1000 })
}

describe('more owned locks than are restored at a time', () => {
  it('are each reclaimed once within the pause, and not checked meanwhile', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using web = await steppedClient(server.url)
    const names = seats('s', 1500)
    await acquireAll(web, names)
    using reclaims = slowReclaims()
    await server.restart({ keepData: false })

    // The first check is sent before the restart is known, and finds every lock missing.
    await Promise.race([nextCheck(web), reclaims.overflow])
    expect(reclaims.inFlight).toBe(MAX_IN_FLIGHT)
    expect(web.startBeat()).toEqual([])

    await using rival = await protectedClient(server.url)
    reclaims.proceed()
    const isOver = async () =>
      (await countMissing(server, names)) === 0 || (await web.recovery()) === null
    await until(isOver, { what: 'every restore, or the end of the pause', ...PATIENT })
    expect(await countMissing(server, names)).toBe(0)
    await rival.endRecovery()
    expect(await rival.mutex('s1499').ownedBy('bob').tryAcquire()).toBeNull()
    await reclaims.untilNone()
    expect(reclaims).toMatchObject({ started: names.length, maxInFlight: MAX_IN_FLIGHT })
    expect(web.startBeat()).toHaveLength(names.length)
  })

  it('get back the time that a short extension did not restore', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using web = await steppedClient(server.url)
    await acquireAll(web, [...seats('s', 1100), 'extended'])
    await server.call('save')
    await lock(web, 'extended').extend(DAY)
    using reclaims = slowReclaims()
    await server.kill()
    await server.start()

    {
      using renew = vi.spyOn(web.engine, 'renew')
      const giveUp = new AbortController()
      const extending = lock(web, 'extended').extend({ ttlMs: 1000, signal: giveUp.signal })
      await until(() => renew.mock.settledResults.some(({ type }) => type === 'fulfilled'), {
        what: 'the extension',
        ...PATIENT,
      })
      giveUp.abort()
      await expect(extending).rejects.toBe(giveUp.signal.reason)
    }
    await reclaims.untilFull()
    expect(web.startBeat()).toEqual(['extended'])
    await untilHoursLeft(server, ['extended'], 24)
  })

  it.each([
    ['the TTL', {}],
    ['the replicas option', { replicas: { min: 1, timeoutMs: 240_000 } }],
  ])('are restored without waiting for a stalled replica that %s needs', async (_, options) => {
    await using server = await startServer({ args: ['--repl-timeout', '600'] })
    await endFirstPause(server.url)
    await using first = await startReplica(server)
    // A single wait for the replica would outlast the test.
    await using web = await steppedClient(server.url, { commandTimeoutMs: 300_000, ...options })
    const names = seats('s', 1100)
    await acquireAll(web, names)
    await first.kill()
    await server.restart({ keepData: false })
    await using stalled = await startReplica(server)
    stalled.pause()
    try {
      await web.recovery()
      await until(async () => (await countMissing(server, names)) === 0, {
        what: 'every restore',
        ...PATIENT,
      })
    } finally {
      await stalled.kill()
    }
  })

  it('are checked again after the pause, even if the server refuses them', FULL, async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using web = await steppedClient(server.url)
    const names = seats('s', 1100)
    await acquireAll(web, names)
    await server.restart({ keepData: false })
    await server.call('acl', 'setuser', 'default', '-set')
    await nextCheck(web)
    await web.endRecovery()

    expect(web.startBeat()).toHaveLength(names.length)
    expect(await countMissing(server, names)).toBe(names.length)
    await server.call('acl', 'setuser', 'default', '+set')
    await untilRestored(server, web, names)
  })

  it('survive a second restart during their restores', FULL, async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using web = await steppedClient(server.url)
    const names = seats('s', 1500)
    await acquireAll(web, names)
    using reclaims = slowReclaims()
    await server.restart({ keepData: false })
    await nextCheck(web)
    await server.restart({ keepData: false })
    await server.call('ping')

    // Nothing is known about the new server, so no check is skipped.
    expect(web.startBeat()).toHaveLength(names.length)
    reclaims.proceed()
    await untilRestored(server, web, names)
    await reclaims.untilNone()
    expect(reclaims.maxInFlight).toBe(MAX_IN_FLIGHT)
  })

  it('are no longer reclaimed after close()', FULL, async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using web = await steppedClient(server.url)
    await acquireAll(web, seats('s', 1100))
    using reclaims = slowReclaims()
    await server.restart({ keepData: false })
    await nextCheck(web)
    await web.close()
    reclaims.proceed()
    await reclaims.untilNone()
    expect(reclaims.started).toBe(MAX_IN_FLIGHT)
  })
})

it('repeats a release for as long as the pause lets another process restore the lock', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using web = await steppedClient(server.url)
  await using other = await steppedClient(server.url)
  await lock(web, 'released').acquire()
  await lock(other, 'released').release()
  await server.restart({ keepData: false })
  // Fifteen heartbeats are 30 s, for which restores can extend the pause.
  for (let beats = 0; beats < 15; beats++) {
    other.startBeat()
    expect(await other.recovery()).not.toBeNull()
  }
  await untilRestored(server, web, ['released'])

  const isReleased = async () => {
    other.startBeat()
    return (await countMissing(server, ['released'])) === 1
  }
  await until(isReleased, { what: 'the release to be repeated' })
})

it(
  'checks and restores the locks of a shard while another refuses its restores',
  FULL,
  async () => {
    await using cluster = await startCluster({ primaries: 2 })
    const url = `redis+cluster://${hostsOf(cluster)}`
    await using web = await steppedClient(url)
    await web.endRecovery()
    const { server: healthy } = await cluster.primaryOf('{a}')
    const { server: refusing } = await cluster.primaryOf('{b}')
    const [extended, released, refused] = [seats('{a}e', 20), seats('{a}r', 20), seats('{b}', 1500)]
    await acquireAll(web, [...refused, ...released, ...extended])
    await refusing.restart({ keepData: false })
    await refusing.call('acl', 'setuser', 'default', '-set')
    await cluster.waitUntilHealthy()
    await nextCheck(web)

    await changeElsewhere(await protectedClient(url), extended, released)
    await nextCheck(web)
    await healthy.restart({ keepData: false })
    await cluster.waitUntilHealthy()
    await untilRestored(healthy, web, extended)
    await untilHoursLeft(healthy, extended, 24)
    expect(await countMissing(healthy, released)).toBe(released.length)
    expect(await countMissing(refusing, refused)).toBe(refused.length)
    await refusing.call('acl', 'setuser', 'default', '+set')
    await untilRestored(refusing, web, refused)
  },
)

interface Topology {
  readonly target: () => Target
  readonly primary: RunningServer
  readonly replica: RunningServer
  /** Makes the replica replace the primary, which has been killed. */
  readonly promote: () => Promise<unknown>
  /** Restarts the promoted replica without its data. */
  readonly restart: () => Promise<unknown>
}

async function followsFailover({ target, primary, replica, ...faults }: Topology): Promise<void> {
  await using web = await steppedClient(target())
  await web.endRecovery()
  await cutReplication(primary, replica)
  const names = seats('{hall}', 3000)
  await acquireAll(web, names)
  const [extended, released]: [string[], string[]] = [[], []]
  const failOver = () => primary.kill().then(faults.promote)

  for (const fault of [failOver, faults.restart]) {
    const [toExtend, toRelease] = [names.splice(0, 20), names.splice(0, 20)]
    extended.push(...toExtend)
    released.push(...toRelease)
    await web.endRecovery()
    await changeElsewhere(await protectedClient(target()), toExtend, toRelease)
    await nextCheck(web)
    await fault()
    await untilRestored(replica, web, [...names, ...extended])
    await untilHoursLeft(replica, names, 1)
    await untilHoursLeft(replica, extended, 24)
    expect(await countMissing(replica, released)).toBe(released.length)
  }
}

describe('many owned locks follow a promotion, and then an empty restart', FULL, () => {
  it('on Sentinel', async () => {
    await using group = await startSentinel({ replicas: 1, sentinels: 1 })
    const [primary, replica] = group.servers as [RunningServer, RunningServer]
    await followsFailover({
      target: () => `redis+sentinel://${hostsOf(group)}/${group.name}`,
      primary,
      replica,
      promote: async () => {
        // Sentinel passes over a replica whose link has been down for long. This resets that time.
        await replica.call('replicaof', 'no', 'one')
        await replica.call('replicaof', primary.host, primary.port)
        await group.promoted(primary)
      },
      restart: async () => {
        await replica.restart({ keepData: false })
        // Its arguments still name the former primary.
        await replica.call('replicaof', 'no', 'one')
      },
    })
  })

  it.each(['a URL', 'ioredis'])('on a Cluster, through %s', async (client) => {
    await using cluster = await startCluster({ primaries: 2, replicas: 1 })
    const primary = await cluster.primaryOf('{hall}')
    const replica = (await cluster.replicasOf(primary))[0]?.server as RunningServer
    await followsFailover({
      target: () =>
        client === 'ioredis'
          ? new Cluster([...cluster.addresses], { lazyConnect: true })
          : `redis+cluster://${hostsOf(cluster)}`,
      primary: primary.server,
      replica,
      promote: () => replica.call('cluster', 'failover', 'takeover'),
      restart: () => replica.restart({ keepData: false }).then(() => cluster.waitUntilHealthy()),
    })
  })
})
