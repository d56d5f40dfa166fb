import type {
  Engine,
  ListQuery,
  LockPage,
  QueueEntry,
  RecordKind,
  RecordSnapshot,
  Records,
  RecordWrite,
} from '../../core/contract/engine.ts'
import { escapeGlob, scanKeys } from './admin/inspection.ts'
import { lockKeys, recordKey } from './commands/keys.ts'
import { asText } from './commands/replies.ts'
import type { Requests } from './commands/requests.ts'
import type { LeaseProtection } from './protection/lease-protection.ts'
import type { ReplicaPolicy } from './protection/replica-policy.ts'
import { readRecord, writeRecord } from './scripts.generated.ts'

const WRITE = 'write record'

interface RecordContext {
  readonly engine: Pick<Engine, 'renew'>
  readonly requests: Requests
  readonly replicas: ReplicaPolicy
  readonly protection: LeaseProtection | undefined
  readonly prefix: string
  readonly clientPrefix: string
}

/** Stores each record as a hash in the slot of its lock. Listing locks scans only string keys. */
export class RedisRecords implements Records {
  readonly #context: RecordContext

  constructor(context: RecordContext) {
    this.#context = context
  }

  async read(kind: RecordKind, name: string): Promise<RecordSnapshot> {
    const { requests, prefix, clientPrefix } = this.#context
    const lock = prefix + name
    const keys = [lock, recordKey(kind, lock, clientPrefix)]
    const call = { script: readRecord, keys, args: [] }
    const [nowMs, value] = (await requests.run('read record', call, name)).reply
    return { value: value === undefined ? null : asText(value), nowMs: Number(nowMs) }
  }

  async write(entry: QueueEntry, record: RecordWrite): Promise<boolean> {
    const { engine, protection } = this.#context
    if (await this.#write(entry, record)) return true
    if (protection?.leaseOf(entry)?.state !== 'held') return false
    // If a failover lost the lease, a renewal reclaims it.
    const [status] = await engine.renew([entry])
    if (status?.state === 'unknown') throw status.error
    return status?.state === 'held' && (await this.#write(entry, record))
  }

  async #write({ name, identity }: QueueEntry, record: RecordWrite): Promise<boolean> {
    const { requests, replicas, protection, prefix, clientPrefix } = this.#context
    const { lock, fence } = lockKeys(prefix, name, clientPrefix)
    const call = {
      script: writeRecord,
      keys: [lock, fence, recordKey(record.kind, lock, clientPrefix)],
      args: [identity, record.sequence, record.keepMs, protection ? 1 : 0, record.value],
    }
    const result = await requests.grant(WRITE, call, name).catch((error: unknown) => {
      // Client libraries attach the command's arguments to their errors.
      Reflect.deleteProperty(error as Error, 'cause')
      throw error
    })
    const [state, replicationId] = result.reply
    if (state !== 'held') return false
    if (replicas.areTooFew(result.replicas)) {
      throw replicas.error(WRITE, name, result.replicas, 'unknown')
    }
    if (replicationId) {
      await protection?.replicateWrite(WRITE, name, result.server, asText(replicationId))
    }
    return true
  }

  async list(kind: RecordKind, query: ListQuery): Promise<LockPage> {
    const { requests, prefix, clientPrefix } = this.#context
    const marker = `}~${kind}:${prefix}`
    const pattern = `${escapeGlob(clientPrefix)}{*${escapeGlob(marker + query.prefix)}*`
    const { keys, ...next } = await requests.send('list', undefined, (transport, timeoutMs) =>
      scanKeys(transport, { pattern, type: 'hash', timeoutMs }, query),
    )
    // The hash tag ends at the first brace, but the pattern may have matched one inside the name.
    const names = keys
      .map((key) => key.slice(key.indexOf('}', clientPrefix.length)))
      .filter((rest) => rest.startsWith(marker + query.prefix))
      .map((rest) => rest.slice(marker.length))
    return { names, ...next }
  }
}
