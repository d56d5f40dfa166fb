import { obtain } from '../../scripts/servers/obtain.mjs'
import { sum } from './statistics.mjs'

/** @import { Resources } from './resources.mjs' */

/**
 * Starts a replica set of three members. Each contender gets its own database.
 * @param {Resources} scope
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startMongodb(scope) {
  const { MongoClient } = await import('mongodb')
  const { initiate, mongodbServer, REPLICA_SET } = await import('../../scripts/servers/mongodb.mjs')
  const { bin } = await obtain('mongodb')
  const args = [...REPLICA_SET, '--wiredTigerCacheSizeGB=0.5']
  const members = await Promise.all(
    [0, 1, 2].map(
      async () => await scope.start(await mongodbServer(bin, scope.temporaryFolder(), args)),
    ),
  )
  // The counters of the first member then cover all queries.
  await initiate(members, { fixedPrimary: true })
  const primary = await MongoClient.connect(members[0].url)
  scope.defer(() => primary.close())
  const hosts = members.map(({ host }) => host).join(',')
  let databases = 0
  return {
    pids: async () => members.map(({ pid }) => pid),
    target: async () => ({ url: `mongodb://${hosts}/bench${databases++}?replicaSet=holdfast` }),
    async usage() {
      // Unlike the counters of serverStatus, these can exclude replication and heartbeats.
      const { totals } = await primary.db('admin').command({ top: 1 })
      const used = Object.entries(totals).filter(([name]) => name.startsWith('bench'))
      return { commands: sum(used.map(([, { total }]) => total.count)) }
    },
  }
}
