import { forwardSnapshot } from '../core/contract/checkable.ts'
import type {
  Engine,
  EntryStatus,
  ListQuery,
  LockPage,
  QueueEntry,
  Records,
  Unknown,
} from '../core/contract/engine.ts'
import { HoldfastError, quote, UnsupportedError } from '../core/contract/errors.ts'
import { namespacePrefix } from '../core/contract/namespace.ts'
import { wrapEngine } from '../core/contract/wrapper.ts'
import { checkString, formatValue } from '../core/options/validation.ts'

/** With the longest lock name, the stored name still fits into a PostgreSQL index entry. */
const MAX_NAMESPACE_BYTES = 100

/** Strict, because a stray quote, newline or unexpanded variable would select other locks. */
export function checkNamespace(namespace: unknown): void {
  if (namespace === undefined) return
  checkString('namespace', namespace, MAX_NAMESPACE_BYTES)
  if (/^[\p{L}\p{N}_.:/-]+$/u.test(namespace)) return
  throw new RangeError(
    'namespace must consist of letters, digits and _ . : / -, such as "staging", ' +
      `got ${formatValue(namespace)}.`,
  )
}

/** Stores every lock and record under the namespace. Without one, returns the engine itself. */
export function withNamespace(engine: Engine, namespace: string | undefined): Engine {
  const current = engine.storageLocation?.namespace
  if (namespace === undefined || namespace === current) return engine
  if (current !== undefined) {
    throw new TypeError(`engine must not have a namespace already, but it has ${quote(current)}.`)
  }
  const names = new StoredNames(namespacePrefix(namespace))
  const { records } = engine
  const checkGuard = engine.checkGuard?.bind(engine)
  return wrapEngine(engine, {
    get storageLocation() {
      return { ...engine.storageLocation, namespace }
    },
    records: records && namespacedRecords(records, names),
    acquire: (claim) => engine.acquire(names.entry(claim)).then(names.status, names.rethrow),
    wait: (entry, signal) =>
      engine.wait(names.entry(entry), signal).then(names.status, names.rethrow),
    renew: (entries, onStatus) =>
      engine
        .renew(entries.map(names.entry), (index, status) => onStatus?.(index, names.status(status)))
        .then((statuses) => statuses.map(names.status), names.rethrow),
    release: (entry, options) => engine.release(names.entry(entry), options).catch(names.rethrow),
    inspect: (name, ...rest) =>
      engine
        .inspect(names.prefix + name, ...rest)
        .then((lock) => lock && { ...lock, name }, names.rethrow),
    list: (query) => names.list(query, (stored) => engine.list(stored)),
    shardOf: (name) => engine.shardOf?.(names.prefix + name) ?? '',
    checkGuard: checkGuard && ((holder) => checkGuard(names.entry(holder)).catch(names.rethrow)),
    endRecovery: engine.endRecovery && (() => refuseEndRecovery(engine, namespace)),
    // These two describe a quorum's node, and would not tell its namespaces apart.
    origin: undefined,
    enlist: undefined,
  })
}

function namespacedRecords(records: Records, names: StoredNames): Records {
  const write: Records['write'] = (entry, record) =>
    records.write(names.entry(entry), record).catch(names.rethrow)
  return {
    read: (kind, name) =>
      records
        .read(kind, names.prefix + name)
        .then((snapshot) => forwardSnapshot(snapshot, records, write), names.rethrow),
    write,
    purge: async (entry, kind) =>
      (await records.purge?.(names.entry(entry), kind).catch(names.rethrow)) ?? true,
    purgeReplaced: async (entry, kind) =>
      (await records.purgeReplaced?.(names.entry(entry), kind).catch(names.rethrow)) ?? true,
    list: (kind, query) => names.list(query, (stored) => records.list(kind, stored)),
  }
}

/** A pause belongs to the server, so ending it from staging would endanger production. */
async function refuseEndRecovery(engine: Engine, namespace: string): Promise<boolean> {
  if (!(await engine.recovery?.())) return false
  throw new UnsupportedError(
    `The recovery pause protects all namespaces, so it cannot be ended from ${quote(namespace)}. ` +
      'Connect without a namespace to end it for all of them.',
  )
}

/** Adds the prefix to names in requests, and removes it from replies and errors. */
class StoredNames {
  readonly prefix: string

  constructor(prefix: string) {
    this.prefix = prefix
  }

  readonly entry = <T extends Pick<QueueEntry, 'name'>>(entry: T): T => ({
    ...entry,
    name: this.prefix + entry.name,
  })

  readonly status = <T extends EntryStatus | Unknown>(status: T): T => {
    if (status.state === 'unknown') this.#rename(status.error)
    else if (status.state === 'absent') this.#rename(status.cause)
    return status
  }

  readonly rethrow = (error: unknown): never => {
    this.#rename(error)
    throw error
  }

  async list(query: ListQuery, list: (query: ListQuery) => Promise<LockPage>): Promise<LockPage> {
    const page = await list({ ...query, prefix: this.prefix + query.prefix }).catch(this.rethrow)
    return { ...page, names: page.names.map((name) => name.slice(this.prefix.length)) }
  }

  /** Edits the error in place, which preserves its class and details. */
  #rename(error: unknown): void {
    if (!(error instanceof HoldfastError) || !error.lock?.startsWith(this.prefix)) return
    const stored = quote(error.lock)
    const lock = error.lock.slice(this.prefix.length)
    const rename = (text = ''): string => text.replace(stored, () => quote(lock))
    Object.assign(error, { lock, stack: rename(error.stack), message: rename(error.message) })
    const { votes = [] } = error as { votes?: { error?: string }[] }
    for (const vote of votes) vote.error &&= rename(vote.error)
    this.#rename(error.cause)
  }
}
