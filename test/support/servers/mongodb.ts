import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Document } from 'mongodb'
import type { Daemon } from '../../../scripts/servers/daemon.mjs'
import { initiate, mongodbServer, REPLICA_SET } from '../../../scripts/servers/mongodb.mjs'
import type { MongodbName } from '../../../scripts/servers/obtain.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { until } from '../until.ts'
import { declaredServer } from './declared.ts'

export interface MongodbOptions {
  /** The size of the replica set. Default: 1. */
  readonly members?: 1 | 3
  /** Starts one server that is not in a replica set. */
  readonly standalone?: boolean
  /** The test file declares the tag of the same name. */
  readonly version?: MongodbName
  /** Default: the server's 10 seconds. A short one causes unplanned elections under load. */
  readonly electionTimeoutMs?: number
  /** Extra arguments for every member. */
  readonly args?: readonly string[]
}

/** One `mongod`. Fail points are enabled. */
export interface MongodbMember extends Daemon {
  readonly port: number
  /** Its name in the replica set: `127.0.0.1:<port>`. */
  readonly host: string
  /** Connects to this member only. */
  readonly url: string
  /** Runs a command in `admin` on a new connection, and rejects if it takes over `timeoutMs`. */
  command(command: Document, timeoutMs?: number): Promise<Document>
}

/** A running replica set or standalone server, empty. */
export interface RunningMongodb extends AsyncDisposable {
  /** Lists every member, and names the database `app`. */
  readonly url: string
  readonly members: readonly MongodbMember[]
  /** Waits until a member other than `except` accepts writes. */
  primary(except?: MongodbMember): Promise<MongodbMember>
  /** Makes the primary of three members step down, and returns its successor. */
  stepDown(): Promise<MongodbMember>
  /** Freezes the secondaries. The primary steps down after the election timeout. */
  isolatePrimary(): Promise<{ readonly primary: MongodbMember; heal(): void }>
}

/** Starts real servers and waits until every member has joined. The first is the primary. */
export async function startMongodb({
  members: count = 1,
  standalone = false,
  version = 'mongodb',
  electionTimeoutMs = 10_000,
  args = [],
}: MongodbOptions = {}): Promise<RunningMongodb> {
  const { bin } = await declaredServer(version)
  const folder = temporaryFolder('holdfast-mongodb-')
  const all = [...SETTINGS, ...(standalone ? [] : REPLICATION), ...args]
  const members = await Promise.all(
    Array.from({ length: standalone ? 1 : count }, (_, i) =>
      mongodbServer(bin, join(folder, String(i)), all),
    ),
  )
  await Promise.all(members.map((member) => member.start()))
  const primary = (except?: MongodbMember) => {
    const candidates = members.filter((member) => member !== except)
    const ifPrimary = async (member: MongodbMember) => {
      if ((await member.command({ hello: 1 }, 1000))['isWritablePrimary']) return member
      throw new Error(`${member.host} is not the primary`)
    }
    return until(() => Promise.any(candidates.map(ifPrimary)), { what: 'a primary', ...SLOW })
  }
  if (!standalone) await initiate(members, { electionTimeoutMs })
  const hosts = members.map(({ host }) => host).join(',')
  return {
    url: `mongodb://${hosts}/app${standalone ? '' : '?replicaSet=holdfast'}`,
    members,
    primary,
    async stepDown() {
      const old = await primary()
      await old.command({ replSetStepDown: 5, secondaryCatchUpPeriodSecs: 5 })
      return await primary(old)
    },
    async isolatePrimary() {
      const isolated = await primary()
      const others = members.filter((member) => member !== isolated)
      for (const member of others) member.freeze()
      return {
        primary: isolated,
        heal() {
          for (const member of others) member.thaw()
        },
      }
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(members.map((member) => member.kill()))
      await rm(folder, { recursive: true, force: true })
    },
  }
}

const SLOW = { timeoutMs: 90_000, everyMs: 100 }

const SETTINGS = [
  '--quiet',
  '--wiredTigerCacheSizeGB=0.25',
  '--setParameter=diagnosticDataCollectionEnabled=false',
  '--setParameter=enableTestCommands=1',
]

const REPLICATION = [
  ...REPLICA_SET,
  // A clean shutdown otherwise waits 15 seconds for clients to leave.
  '--setParameter=shutdownTimeoutMillisForSignaledShutdown=100',
]
