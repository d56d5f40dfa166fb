import type { Switch } from '../../support/roles.ts'
import { moment } from './crew.ts'
import { between, type Fault, type Scene, type Struck } from './fault.ts'
import type { GroundSpec } from './ground.ts'

/** Switches the roles of the two servers, and leaves a replica behind for the next switch. */
const switching = (how: (random: () => number) => Switch) => async (scene: Scene) => {
  const { pair } = scene.ground
  if (pair === undefined) throw new Error('there is no pair of servers')
  const from = moment()
  await pair.switchRoles(how(scene.random))
  const until = moment()
  await pair.mend()
  return { from, until } satisfies Struck
}

const by = (random: () => number): Switch => ({ by: random() < 0.5 ? 'FAILOVER' : 'REPLICAOF' })

const BOTH: readonly GroundSpec['on'][] = ['address', 'cluster address']
const planned = { scope: 'all', planned: true } as const

/** What operators and managed services do to servers behind one address. */
export const switchFaults: readonly Fault[] = [
  {
    ...planned,
    kind: 'switch-failover',
    title: 'roles switched by FAILOVER, connections left open',
    on: ['address'],
    strike: switching(() => ({ by: 'FAILOVER' })),
  },
  {
    ...planned,
    kind: 'switch-replicaof',
    title: 'roles switched by REPLICAOF, connections left open',
    on: ['address'],
    strike: switching(() => ({ by: 'REPLICAOF' })),
  },
  {
    ...planned,
    kind: 'switch-cluster',
    title: 'roles switched by CLUSTER FAILOVER, connections left open',
    on: ['cluster address'],
    strike: switching(() => ({})),
  },
  {
    ...planned,
    kind: 'switch-late',
    title: 'roles switched, the address moves up to half a second later',
    on: BOTH,
    strike: switching((random) => ({ ...by(random), lateMs: between(random, 50, 500) })),
  },
  {
    ...planned,
    kind: 'switch-cut',
    title: 'roles switched, the proxy closes its connections',
    on: BOTH,
    strike: switching((random) => ({ ...by(random), cut: true })),
  },
  {
    ...planned,
    kind: 'switch-gone',
    title: 'roles switched, the old primary stops',
    on: BOTH,
    strike: switching((random) => ({ ...by(random), old: 'gone' })),
  },
  {
    ...planned,
    kind: 'switch-apart',
    title: 'the old primary is not demoted, the proxy closes its connections',
    on: ['address'],
    strike: switching((random) => ({ ...by(random), old: 'primary', cut: true })),
  },
]
