import { spawn } from 'node:child_process'
import { obtain } from '../../scripts/servers.mjs'
import { freePort, waitFor } from './resources.mjs'
import { sum } from './statistics.mjs'

/** @import { Resources } from './resources.mjs' */

/**
 * Starts a replica set of three members. Each contender gets its own database.
 * @param {Resources} scope
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startMongodb(scope) {
  const members = await Promise.all([0, 1, 2].map(() => startMember(scope)))
  const [primary] = members
  await primary.admin.command({
    replSetInitiate: {
      _id: 'bench',
      // Only the first member can be elected, so its counters cover all queries.
      members: members.map(({ host }, _id) => ({ _id, host, priority: _id === 0 ? 1 : 0 })),
      settings: { heartbeatIntervalMillis: 500 },
    },
  })
  await waitFor('the primary', async () => {
    if ((await primary.admin.command({ hello: 1 })).isWritablePrimary) return true
    // Saves waiting for the election timeout.
    await primary.admin.command({ replSetStepUp: 1 })
    return false
  })
  for (const { admin } of members.slice(1)) {
    await waitFor('a secondary', async () => (await admin.command({ hello: 1 })).secondary)
  }
  const hosts = members.map(({ host }) => host).join(',')
  let databases = 0
  return {
    pids: async () => members.map(({ pid }) => pid),
    target: async () => ({ url: `mongodb://${hosts}/bench${databases++}?replicaSet=bench` }),
    async usage() {
      // Unlike the counters of serverStatus, these can exclude replication and heartbeats.
      const { totals } = await primary.admin.command({ top: 1 })
      const used = Object.entries(totals).filter(([name]) => name.startsWith('bench'))
      return { commands: sum(used.map(([, { total }]) => total.count)) }
    },
  }
}

/** @param {Resources} scope */
async function startMember(scope) {
  const { MongoClient } = await import('mongodb')
  const { bin } = await obtain('mongodb')
  const port = await freePort()
  const args = [
    `--dbpath=${scope.temporaryFolder()}`,
    `--port=${port}`,
    '--bind_ip=127.0.0.1',
    '--nounixsocket',
    '--replSet=bench',
    '--oplogSize=256',
    '--wiredTigerCacheSizeGB=0.5',
  ]
  const { pid } = scope.own(spawn(bin, args, { stdio: 'ignore' }))
  const host = `127.0.0.1:${port}`
  const client = new MongoClient(`mongodb://${host}`, { directConnection: true })
  scope.defer(() => client.close())
  await client.connect()
  return { pid, host, admin: client.db('admin') }
}
