import { obtain } from '../../scripts/servers/obtain.mjs'
import { cpuMeter } from './cpu.mjs'
import { sum } from './statistics.mjs'

/** @import { Resources } from './resources.mjs' */

/**
 * Starts a replica set. Each contender gets its own database.
 * @param {Resources} scope
 * @param {{ size?: number }} [options]
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startMongodb(scope, { size = 3 } = {}) {
  const { MongoClient } = await import('mongodb')
  const { initiate, mongodbServer, REPLICA_SET } = await import('../../scripts/servers/mongodb.mjs')
  const { bin } = await obtain('mongodb')
  const args = [...REPLICA_SET, '--wiredTigerCacheSizeGB=0.5']
  const members = await Promise.all(
    Array.from(
      { length: size },
      async () => await scope.start(await mongodbServer(bin, scope.temporaryFolder(), args)),
    ),
  )
  // The counters of the first member then cover all queries.
  await initiate(members, { fixedPrimary: true })
  const primary = await MongoClient.connect(members[0].url)
  scope.defer(() => primary.close())
  const hosts = members.map(({ host }) => host).join(',')
  // Discovery would bypass a relay.
  const query = size === 1 ? 'directConnection=true' : 'replicaSet=holdfast'
  const pids = members.map(({ pid }) => pid)
  const cpuUsOf = cpuMeter()
  let databases = 0
  return {
    pids: async () => pids,
    target: async () => ({ url: `mongodb://${hosts}/bench${databases++}?${query}` }),
    async logBytes() {
      const oplog = primary.db('local').collection('oplog.rs')
      const total = { $group: { _id: null, bytes: { $sum: { $bsonSize: '$$ROOT' } } } }
      return (await oplog.aggregate([{ $match: { op: { $ne: 'n' } } }, total]).next()).bytes
    },
    async usage() {
      // Unlike the counters of serverStatus, these can exclude replication and heartbeats.
      const { totals } = await primary.db('admin').command({ top: 1 })
      const used = Object.entries(totals).filter(([name]) => name.startsWith('bench'))
      return { commands: sum(used.map(([, { total }]) => total.count)), cpuUs: cpuUsOf(pids) }
    },
  }
}
