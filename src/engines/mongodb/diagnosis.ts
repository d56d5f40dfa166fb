import type { Expectations, Finding } from '../kit/index.ts'
import type { Commands } from './commands.ts'
import type { Db, Document } from './driver.ts'
import { codeOf, UNAUTHORIZED, UnusableServer } from './errors.ts'
import { type Member, majorityFindings } from './majority-diagnosis.ts'
import { COLLECTION, INDEXES } from './schema.ts'

/** The reply to the `hello` command. */
export interface Hello {
  readonly localTime?: Date
  readonly maxWireVersion?: number
  readonly isWritablePrimary?: boolean
  readonly msg?: string
  readonly me?: string
  readonly electionId?: { toString(): string }
  readonly setName?: string
  /** Set by a member that has no configuration yet. */
  readonly isreplicaset?: boolean
  readonly hosts?: readonly string[]
  readonly passives?: readonly string[]
  readonly arbiters?: readonly string[]
}

/** The reply to `replSetGetConfig`. */
interface Configuration {
  readonly members: readonly Member[]
  readonly writeConcernMajorityJournalDefault?: boolean
  readonly settings?: { readonly electionTimeoutMillis?: number }
}

const NAMESPACE_NOT_FOUND = 26
const DEFAULT_ELECTION_TIMEOUT_MS = 10_000
const COMPATIBLE_SERVICE =
  /\.(docdb(-elastic)?\.amazonaws\.com|(mongocluster\.)?cosmos\.azure\.com)\b/

export function isStandalone(hello: Hello): boolean {
  return hello.setName === undefined && !hello.isreplicaset && hello.msg !== 'isdbgrid'
}

/** Identifies the term of a primary, if no other member could be elected. */
export function soleTermOf(hello: Hello): string | undefined {
  const isAlone = hello.hosts?.length === 1 && !hello.passives && !hello.arbiters
  if (!isAlone || !hello.isWritablePrimary || !hello.electionId) return undefined
  return `${hello.me} ${hello.electionId.toString()}`
}

export async function diagnose(
  commands: Commands,
  { quick, ttlMs }: Expectations,
  signal: AbortSignal,
): Promise<Finding[]> {
  const hello: Hello = await commands.run({ hello: 1 }, signal)
  const findings = [...deploymentFindings(hello, commands.db)]
  // One command at a time, because a call may use only one connection.
  if (!quick) {
    findings.push(...((await ifPermitted(indexFindings(commands, signal))) ?? [UNKNOWN_INDEXES]))
  }
  if (hello.setName !== undefined) {
    const reading = readConfiguration(commands, signal)
    // A quick diagnosis reports no failure, so one must not hide the other findings.
    const config = await (quick ? reading.catch(() => undefined) : ifPermitted(reading))
    findings.push(...majorityFindings(config?.members ?? membersWithArbiters(hello)))
    if (config) findings.push(...configurationFindings(config, ttlMs))
    else if (!quick) findings.push(UNKNOWN_CONFIGURATION)
  }
  return [...findings, ...(await buildFindings(commands, signal))]
}

/**
 * The members to check if the configuration cannot be read. `hello` omits hidden members, so two
 * listed ones may be a healthy set of three. Only a set with arbiters is judged by that list.
 */
function membersWithArbiters({ hosts = [], passives = [], arbiters = [] }: Hello): Member[] {
  if (arbiters.length === 0) return []
  const dataMembers = [...hosts, ...passives].map(() => ({}))
  return [...dataMembers, ...arbiters.map(() => ({ arbiterOnly: true }))]
}

/** Returns a finding if the server is another product that speaks MongoDB's protocol. */
export async function checkProduct(
  commands: Commands,
  hello: Hello,
  signal: AbortSignal,
): Promise<Finding | undefined> {
  const findings = [
    ...deploymentFindings(hello, commands.db),
    ...(await buildFindings(commands, signal)),
  ]
  return findings.find(({ code }) => code === 'untested-server')
}

function buildFindings(commands: Commands, signal: AbortSignal): Promise<Finding[]> {
  return commands.run({ buildInfo: 1 }, signal).then(
    (build) => (build['ferretdb'] || build['ferretdbVersion'] ? [untested('FerretDB')] : []),
    // The Stable API does not include this command.
    () => [],
  )
}

export function* deploymentFindings(hello: Hello, db: Db): Generator<Finding> {
  const { hosts = [] } = hello
  const options = db.client?.options
  if (COMPATIBLE_SERVICE.test([...hosts, ...(options?.hosts ?? [])].join())) {
    yield untested('Amazon DocumentDB or Azure Cosmos DB')
  }
  // Without a direct connection, the reply came during an election, which the driver follows.
  if (hello.isWritablePrimary === false && options?.directConnection) {
    yield {
      code: 'not-primary',
      severity: 'danger',
      seen: `The server ${hello.me ?? 'at this address'} is not the primary of its replica set.`,
      endangers: 'Locks cannot be acquired or renewed.',
      advice: 'Remove directConnection from the URL, and list the members of the replica set.',
    }
  } else if (options?.directConnection && hosts.length > 1) {
    yield {
      code: 'not-primary',
      severity: 'warning',
      seen: 'The client connects directly to one member of a replica set.',
      endangers: 'Locks stop working when another member becomes the primary.',
      advice: 'Remove directConnection from the URL, and list the members of the replica set.',
    }
  }
  if (isStandalone(hello)) {
    yield {
      code: 'standalone',
      severity: 'note',
      seen: 'The server is not in a replica set.',
      endangers: 'Locks survive a crash, but are unavailable until the server is back.',
      advice:
        'No change is needed if that is acceptable. Automatic failover needs a replica set of three ' +
        "members, and converting this server interrupts the application's writes.",
    }
  }
  if (hello.msg === 'isdbgrid') {
    yield {
      code: 'sharded',
      severity: 'warning',
      seen: 'The server is a router (mongos), so the replica sets behind it were not checked.',
      endangers:
        "It is unknown whether grants survive a crash. Leases end early if the routers' clocks differ.",
      advice:
        'Store the locks on a replica set, or verify writeConcernMajorityJournalDefault on every ' +
        'shard, synchronize the clocks of all servers, and use holdfast doctor --accept sharded.',
    }
  }
}

function untested(product: string): Finding {
  return {
    code: 'untested-server',
    severity: 'danger',
    seen: `The server appears to be ${product}, which Holdfast is not tested with.`,
    endangers: "Mutual exclusion depends on MongoDB's read and write concerns, which may differ.",
    advice: 'Use MongoDB or another engine.',
  }
}

/** Atlas refuses a command with 8000, and the Stable API with 323. */
function isRefusal(error: unknown): boolean {
  return [UNAUTHORIZED, 8000, 323].includes(codeOf(error) as number)
}

const UNKNOWN_INDEXES: Finding = {
  code: 'not-checked',
  severity: 'note',
  seen: 'This connection may not read the settings of the indexes.',
  endangers: 'A problem with them would not be reported.',
  advice: 'Run holdfast doctor as a user with the roles readWrite and clusterMonitor.',
}

const UNKNOWN_CONFIGURATION: Finding = {
  ...UNKNOWN_INDEXES,
  severity: 'warning',
  seen: 'This connection may not read the settings of the replica set.',
  endangers: 'It is unknown whether grants survive a crash, and leases outlast an election.',
}

async function ifPermitted<T>(check: Promise<T>): Promise<T | undefined> {
  try {
    return await check
  } catch (error) {
    if (!isRefusal(error)) throw error
    return undefined
  }
}

function firstBatch(reply: Document): Document[] {
  return (reply['cursor'] as { firstBatch: Document[] }).firstBatch
}

/** Throws for a collection that cannot store locks, unless the user may not see its options. */
export async function checkCollection(commands: Commands, signal: AbortSignal): Promise<void> {
  const [collection] = await commands
    .run({ listCollections: 1, filter: { name: COLLECTION } }, signal)
    .then(firstBatch, (error: unknown) => {
      if (isRefusal(error)) return []
      throw error
    })
  const { capped, collation } = (collection?.['options'] ?? {}) as Document
  if (!capped && !collation) return
  const problem = capped
    ? 'is capped, so the server could delete held locks'
    : 'has a collation, so different names could collide'
  throw new UnusableServer(
    `the collection ${COLLECTION} ${problem}; stop every process that uses it, and then ` +
      'drop it, which deletes its locks and stored results',
  )
}

export async function indexFindings(commands: Commands, signal: AbortSignal): Promise<Finding[]> {
  const existing = await commands
    .run({ listIndexes: COLLECTION }, signal)
    .then(firstBatch, (error: unknown) => {
      if (codeOf(error) === NAMESPACE_NOT_FOUND) return []
      throw error
    })
  const describe = (index: Document): string =>
    JSON.stringify([index['key'], 'expireAfterSeconds' in index])
  const found = new Set(existing.map(describe))
  const missing = INDEXES.filter((index) => !found.has(describe(index)))
  if (missing.length === 0) return []
  const database = JSON.stringify(commands.db.databaseName)
  const command = JSON.stringify({ createIndexes: COLLECTION, indexes: missing })
  return [
    {
      code: 'missing-index',
      severity: 'warning',
      seen: `The collection ${COLLECTION} lacks ${missing.length} of its indexes.`,
      endangers: 'Unused locks and expired results may never be deleted, and listing is slow.',
      advice: `Run this in mongosh: db.getSiblingDB(${database}).runCommand(${command})`,
    },
  ]
}

async function readConfiguration(commands: Commands, signal: AbortSignal): Promise<Configuration> {
  const admin = commands.db.client?.db('admin')
  const reply = await commands.run({ replSetGetConfig: 1 }, signal, admin)
  return reply['config'] as Configuration
}

function configurationFindings(config: Configuration, ttlMs: number): Finding[] {
  const findings: Finding[] = []
  if (config.writeConcernMajorityJournalDefault === false) {
    findings.push({
      code: 'majority-journal',
      severity: 'danger',
      seen: 'The replica set has writeConcernMajorityJournalDefault turned off.',
      endangers: 'A waiter can read a grant that is lost if most members then crash.',
      advice:
        'If no voting member uses the in-memory storage engine, set it to true with rs.reconfig(). ' +
        'Every majority write then waits for the disk.',
    })
  }
  const electionMs = config.settings?.electionTimeoutMillis ?? DEFAULT_ELECTION_TIMEOUT_MS
  // A failover can take over two such timeouts, and a lease may have two thirds of its TTL left.
  const minTtlMs = 4 * electionMs
  if (config.members.length > 1 && ttlMs < minTtlMs) {
    findings.push({
      code: 'election-timeout',
      severity: 'warning',
      seen: `Leases last ${ttlMs} ms, and an election starts after ${electionMs} ms.`,
      endangers: 'If the primary fails, leases can expire before there is a new one.',
      advice: `Set ttlMs to at least ${minTtlMs}, or lower electionTimeoutMillis, at the cost of elections after brief network delays.`,
    })
  }
  return findings
}
