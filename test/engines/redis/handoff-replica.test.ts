import { setTimeout as wait } from 'node:timers/promises'
import { connect, type Holdfast, type Lease } from 'holdfast'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { Failures } from '../../support/load/failures.ts'
import { type Proxy, startProxy } from '../../support/network/proxy.ts'
import { itRepeats } from '../../support/repeats.ts'
import { type Pair, startPair } from '../../support/servers/roles.ts'
import { until } from '../../support/until.ts'

/** Every kind of lock, as one that a single holder can have. */
const KINDS: [string, (holdfast: Holdfast) => { acquire(): Promise<Lease> }][] = [
  ['mutex', (holdfast) => holdfast.mutex('mutex')],
  ['semaphore', (holdfast) => holdfast.semaphore('semaphore', { capacity: 1 })],
  ['write lock', (holdfast) => holdfast.readWriteLock('write lock').write],
  [
    'election',
    (holdfast) => ({ acquire: () => holdfast.election('election').campaign() as Promise<Lease> }),
  ],
]

describe('a handoff to a waiter that is subscribed on a replica', () => {
  let pair: Pair
  const open: AsyncDisposable[] = []
  beforeAll(async () => {
    pair = await startPair()
  })
  afterAll(() => pair.stop())
  afterEach(async () => {
    for (const each of open.splice(0).reverse()) await each[Symbol.asyncDispose]()
  })

  /**
   * Sends commands to the primary, but subscribes on the replica until its proxy is retargeted.
   */
  async function subscribedOnReplica(): Promise<{ holdfast: Holdfast; address: Proxy }> {
    const address: Proxy = await startProxy({ targetPort: pair.primary.port })
    open.push(address)
    const holdfast = await connect(address.url)
    open.push(holdfast)
    address.retarget(pair.replica.port)
    return { holdfast, address }
  }

  it.each(KINDS)('creates no holder that the primary does not know: %s', async (name, lockOf) => {
    const holder = await connect(pair.primary.url)
    open.push(holder)
    const lease = await lockOf(holder).acquire()
    const { holdfast: waiter, address } = await subscribedOnReplica()
    const next = lockOf(waiter).acquire()
    await until(
      async () => String(await pair.replica.call('pubsub', 'channels')).includes('holdfast'),
      { what: 'the waiter to listen at the replica' },
    )
    await until(async () => (await holder.inspect(name))?.waiting === 1, { what: 'the waiter' })
    await lease.release()
    address.retarget(pair.primary.port)
    const { identity } = await next
    const holders = (await holder.inspect(name))?.holders.map((each) => each.identity)
    expect(holders).toEqual([identity])
  })
})

describe('a planned switchover under contention', () => {
  /** Competes until every lock has been granted before, between and after two switchovers. */
  async function contend(url: string, switchRoles: () => Promise<void>): Promise<void> {
    const turns = KINDS.map(() => 0)
    const overlaps: string[] = []
    const failures = new Failures()
    let running = true
    const compete = async (holdfast: Holdfast, at: number, inside: Set<Lease>): Promise<void> => {
      const [name, lockOf] = KINDS[at] as (typeof KINDS)[number]
      while (running) {
        const lease = await lockOf(holdfast).acquire().catch(failures.add)
        if (lease === undefined) continue
        for (const other of inside) if (other.held && lease.held) overlaps.push(name)
        inside.add(lease)
        await wait(2)
        inside.delete(lease)
        turns[at] = (turns[at] ?? 0) + 1
        await lease.release().catch(failures.add)
      }
    }
    const instances = await Promise.all([1, 2, 3].map(() => connect(url, { ttlMs: 3000 })))
    const competing = KINDS.flatMap((_, at) => {
      const inside = new Set<Lease>()
      return instances.map((holdfast) => compete(holdfast, at, inside))
    })
    for (let switches = 0; switches <= 2; switches++) {
      const before = [...turns]
      await until(() => turns.every((count, at) => count > (before[at] ?? 0) + 20), {
        what: `turns at every lock after ${switches} switches`,
      })
      if (switches < 2) await switchRoles()
    }
    running = false
    await Promise.all(instances.map((holdfast) => holdfast.close()))
    await Promise.all(competing)
    expect(overlaps).toEqual([])
    expect(failures.except('HOLDFAST_ENGINE_FAILED', 'HOLDFAST_CLOSED')).toEqual({})
  }

  itRepeats(['FAILOVER', 'REPLICAOF'] as const, 'preserves mutual exclusion: %s', async (by) => {
    await using pair = await startPair()
    await contend(pair.url, () => pair.switchRoles({ by }))
  })

  it('preserves mutual exclusion: CLUSTER FAILOVER', { tags: ['full'] }, async () => {
    await using pair = await startPair({ cluster: true })
    await contend(pair.url, () => pair.switchRoles())
  })
})
