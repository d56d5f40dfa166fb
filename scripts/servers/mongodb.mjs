// @ts-check
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { MongoClient } from 'mongodb'
import { daemon } from './daemon.mjs'
import { freePort } from './ports.mjs'
import { until } from './until.mjs'

/** @import { Document } from 'mongodb' */

/** The arguments of a member of the replica set. */
export const REPLICA_SET = ['--replSet=holdfast', '--oplogSize=256']

/**
 * Describes one `mongod`.
 * @param {string} bin
 * @param {string} folder
 * @param {readonly string[]} args
 */
export async function mongodbServer(bin, folder, args) {
  const data = join(folder, 'data')
  await mkdir(data, { recursive: true })
  const port = await freePort()
  const host = `127.0.0.1:${port}`
  const url = `mongodb://${host}/app?directConnection=true`
  /** @param {Document} document */
  const command = async (document, timeoutMs = 30_000) => {
    const client = new MongoClient(url, {
      connectTimeoutMS: timeoutMs,
      serverSelectionTimeoutMS: timeoutMs,
      socketTimeoutMS: timeoutMs,
      serverMonitoringMode: 'poll',
      minHeartbeatFrequencyMS: 50,
    })
    try {
      return await client.db('admin').command(document)
    } finally {
      await client.close()
    }
  }
  const fixed = [`--dbpath=${data}`, `--port=${port}`, '--bind_ip=127.0.0.1', '--nounixsocket']
  const server = daemon(bin, [...fixed, ...args], folder, () => command({ ping: 1 }, 1000))
  return Object.assign(server, { port, host, url, command })
}

/**
 * Forms the replica set `holdfast`, and waits until the first member is its primary.
 * @param {Awaited<ReturnType<typeof mongodbServer>>[]} members
 * @param {{ electionTimeoutMs?: number, fixedPrimary?: boolean }} options With `fixedPrimary`, only
 *   the first member can be elected.
 */
export async function initiate(members, { electionTimeoutMs = 10_000, fixedPrimary = false }) {
  const [first] = members
  await first?.command({
    replSetInitiate: {
      _id: 'holdfast',
      members: members.map(({ host }, _id) => ({
        _id,
        host,
        priority: fixedPrimary && _id > 0 ? 0 : 1,
      })),
      settings: {
        electionTimeoutMillis: electionTimeoutMs,
        heartbeatIntervalMillis: Math.min(500, Math.ceil(electionTimeoutMs / 5)),
      },
    },
  })
  await until(
    async () => {
      const replies = await Promise.all(members.map((member) => member.command({ hello: 1 })))
      if (replies[0]?.['isWritablePrimary']) {
        return replies.slice(1).every((reply) => reply['secondary'])
      }
      // Saves waiting for the election timeout.
      await first?.command({ replSetStepUp: 1 })
      return false
    },
    { what: 'the replica set to form', timeoutMs: 90_000, everyMs: 100 },
  )
}
