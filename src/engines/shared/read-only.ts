import type { Engine, Records } from '../../core/contract/engine.ts'
import { UnsupportedError } from '../../core/contract/errors.ts'
import { wrapEngine } from '../../core/contract/wrapper.ts'

/** The part of an engine that changes nothing. */
export interface Reader
  extends Pick<
    Engine,
    | 'name'
    | 'guarantees'
    | 'defaultTtlMs'
    | 'defaultRequestTimeoutMs'
    | 'storageLocation'
    | 'whenConnected'
    | 'connectRemainingMs'
    | 'inspect'
    | 'list'
    | 'recovery'
    | 'diagnose'
    | 'close'
  > {
  readonly records?: Omit<Records, 'write'> | undefined
}

/** An engine that passes reads on, and rejects everything else with `UnsupportedError`. */
export function readOnlyEngine(reader: Reader): Engine {
  const { records } = reader
  const refuse = async (entry?: { readonly name: string }): Promise<never> => {
    const advice = 'To acquire or change locks, connect without readOnly.'
    throw new UnsupportedError(`This Holdfast is read-only. ${advice}`, entry?.name)
  }
  return wrapEngine(reader, {
    records: records && {
      read: (kind, name) => records.read(kind, name),
      list: (kind, query) => records.list(kind, query),
      write: refuse,
    },
    inspect: (name, options) => reader.inspect(name, options),
    list: (query) => reader.list(query),
    // A full diagnosis tries writes.
    diagnose: async (expected) => (await reader.diagnose?.({ ...expected, quick: true })) ?? [],
    acquire: refuse,
    wait: refuse,
    renew: ([entry]) => refuse(entry),
    release: refuse,
    endRecovery: refuse,
    shardOf: undefined,
    enlist: undefined,
    checkGuard: undefined,
  })
}
