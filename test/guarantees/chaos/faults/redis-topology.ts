import type { Proxy } from '../../../support/network/proxy.ts'
import type { RunningServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { type FaultContext, type Faults, fault } from '../fault.ts'
import type { Worker } from '../fleet.ts'
import { EVERY_CALL } from '../history.ts'
import { isPrimary, SLOW, undo, untilLinked } from '../topologies/redis-common.ts'
import type { Split } from '../topology.ts'

const EXCLUSIVE = ['server', 'settings', 'replica'] as const

/** The manual's protection. It takes effect sooner than the Sentinels or nodes detect a failure. */
const MIN_REPLICAS = ['min-replicas-to-write', 1, 'min-replicas-max-lag', 5] as const

async function refusesWrites(server: RunningServer): Promise<boolean> {
  return (await server.cli('info', 'replication')).includes('min_slaves_good_slaves:0')
}

/** The links that are cut if each process is on one side of the partition, or on both. */
function divide({ fleet, random }: FaultContext, { link }: Split, stranded?: Worker): Proxy[] {
  return fleet.running.flatMap((worker) => {
    const side =
      worker === stranded ? 'primary' : random.pick(['primary', 'both', 'both', 'others'])
    if (side === 'both') return []
    return worker.links.filter((_, position) => (position === link) === (side === 'others'))
  })
}

export const faults: Faults = {
  /** The ways in which operators and managed services swap roles without losing a write. */
  switchover: fault(
    { needs: ['pair'], uses: EXCLUSIVE, isRoutine: true, weight: 4 },
    async ({ pair, random, wait }) => {
      await wait(0, 3000)
      const variants = [
        {},
        { lateMs: random.between(50, 500) },
        { cut: true },
        { old: 'gone' },
      ] as const
      const apart = pair.cluster ? [] : ([{ old: 'primary', cut: true }] as const)
      const by = random.pick(['FAILOVER', 'REPLICAOF'] as const)
      await pair.switchRoles({ by, ...random.pick([...variants, ...apart]) })
      await pair.restore()
    },
  ),

  /** `redis-cli` moves a shard's lowest slot first. Otherwise, one with a lock in it moves. */
  resharding: fault(
    {
      restMs: 5000,
      needs: ['cluster', 'redis'],
      uses: ['server', 'settings'],
      isRoutine: true,
      weight: 4,
    },
    async ({ cluster, redis, random, wait, breaks }) => {
      const source = await redis(random)
      const nodes = (await source.cli('cluster', 'nodes')).split('\n')
      const lowest = nodes.find((line) => line.includes('myself'))?.split(' ')[8] ?? ''
      const keys = (await source.call('keys', 'holdfast:*')) as string[]
      const isLowest = keys.length === 0 || random.chance(0.5)
      const slot = isLowest ? Number.parseInt(lowest) : await cluster.slotOf(random.pick(keys))
      const others = (await cluster.primaries()).filter(({ server }) => server !== source)
      breaks(['No migration during a pause'])
      const migration = await cluster.migrate(slot, random.pick(others))
      const finish = async (): Promise<boolean> => {
        await migration.moveKeys()
        await wait(0, 200)
        await migration.moveKeys()
        await migration.finish()
        return true
      }
      await until(finish, { what: 'the migration', ...SLOW })
    },
  ),

  /** The old primary keeps granting until it learns of its successor. */
  takeover: fault({ needs: ['cluster', 'redis', 'replica'], uses: EXCLUSIVE }, async (context) => {
    const { cluster, redis, replica, random, breaks } = context
    const old = await redis(random)
    const servers = cluster.nodes.map(({ server }) => server)
    const successor = servers[(servers.indexOf(old) + 3) % 6]!
    await untilLinked(successor)
    breaks(['One primary', ...(await replica(random)).failoverBreaks])
    await successor.call('cluster', 'failover', 'takeover')
    await until(async () => !(await isPrimary(old)), { what: 'the demotion', ...SLOW })
  }),

  /** The other servers lose the primary and replace it, while processes can still reach it. */
  'split-brain': fault(
    { needs: ['split'], uses: EXCLUSIVE, family: 'server failure', weight: 6 },
    async (context) => {
      const { random, wait, affects, breaks, expectPause } = context
      affects([])
      const split = await context.split(random)
      const { primary, replica } = split
      const { isConfirmed, lossBreaks } = split.settings
      const isGuarded = !isConfirmed && random.chance(0.5)
      // One process reaches only the primary. Another fault would heal its links, or replace it.
      const stranded = random.shuffle(context.fleet.running).find(({ isBusy }) => !isBusy)
      if (stranded) stranded.isBusy = true
      const unreachable = divide(context, split, stranded)
      affects([EVERY_CALL])
      // The replica has every confirmed lease, but can lack a release or a record.
      breaks(isConfirmed ? ['Durable records'] : lossBreaks)
      try {
        // Only on this server, because its successor has no spare replica.
        if (isGuarded) await primary.call('config', 'set', ...MIN_REPLICAS)
        split.cut()
        for (const link of unreachable) link.blackHole('both')
        if (isGuarded) {
          await until(() => refusesWrites(primary), { what: 'the end of writes', ...SLOW })
          // A stalled primary can outlast the promotion.
          if (await isPrimary(replica)) breaks(['One primary'])
          else expectPause()
        } else {
          await wait(0, 3000)
          if (!isConfirmed) breaks(['One primary'])
        }
        await split.promoted()
        // Often longer than the recovery pause, so that both servers could grant a lock.
        await wait(4000, 20_000)
        if (!(await isPrimary(primary))) throw new Error('The old primary was not cut off.')
      } finally {
        if (stranded) stranded.isBusy = false
        for (const link of unreachable) link.heal({ stuck: random.pick(['deliver', 'drop']) })
        try {
          await split.heal()
        } finally {
          await undo(primary, 'config', 'set', MIN_REPLICAS[0], 0)
        }
      }
    },
  ),
}
