/** Each of these uses `server`, so that a replica set loses its majority only on purpose. */
import type { MongodbMember, RunningMongodb } from '../../../support/servers/mongodb.ts'
import { type Faults, fault } from '../fault.ts'

const traits = { needs: ['replicaSet'], uses: ['server'], restMs: 6000 } as const

/** Crashes or suspends the members while `during` runs. */
async function without(
  members: readonly MongodbMember[],
  how: 'kill' | 'freeze',
  during: () => Promise<unknown>,
): Promise<void> {
  await Promise.all(members.map(async (member) => await member[how]()))
  try {
    await during()
  } finally {
    for (const member of members) member.thaw()
    await Promise.all(members.map((member) => member.start()))
  }
}

async function roles(set: RunningMongodb): Promise<[MongodbMember, MongodbMember[]]> {
  const primary = await set.primary()
  return [primary, set.members.filter((member) => member !== primary)]
}

const HOW = ['kill', 'freeze'] as const

export const faults: Faults = {
  'step-down': fault({ ...traits, isRoutine: true, weight: 3 }, ({ replicaSet }) =>
    replicaSet.stepDown(),
  ),

  /** A suspended primary still believes that it is the primary when it resumes. */
  election: fault(
    { ...traits, family: 'server failure', weight: 6 },
    async ({ replicaSet, random, wait }) => {
      const primary = await replicaSet.primary()
      await without([primary], random.pick(HOW), async () => {
        await replicaSet.primary(primary)
        await wait(0, 4000)
      })
    },
  ),

  'secondary-down': fault(traits, async ({ replicaSet, random, wait }) => {
    const [, secondaries] = await roles(replicaSet)
    await without([random.pick(secondaries)], random.pick(HOW), () => wait(2000, 10_000))
  }),

  'primary-isolated': fault({ ...traits, weight: 3 }, async ({ replicaSet, wait }) => {
    const [, secondaries] = await roles(replicaSet)
    await without(secondaries, 'freeze', () => wait(1000, 8000))
  }),

  /** The primary accepts writes without its majority, and the others go on without them. */
  rollback: fault(
    { ...traits, family: 'server failure', weight: 4 },
    async ({ replicaSet, wait }) => {
      const [primary, secondaries] = await roles(replicaSet)
      await Promise.all(secondaries.map((member) => member.kill()))
      await wait(500, 3000)
      // A starting member would wait 30 s for a suspended one.
      await without([primary], 'kill', async () => {
        await Promise.all(secondaries.map((member) => member.start()))
        await replicaSet.primary(primary)
        await wait(0, 4000)
      })
    },
  ),
}
