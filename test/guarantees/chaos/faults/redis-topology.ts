import { until } from '../../../support/until.ts'
import { type Faults, fault } from '../fault.ts'
import { isPrimary, SLOW, untilLinked } from '../topologies/redis-common.ts'

const EXCLUSIVE = ['server', 'settings', 'replica'] as const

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
}
