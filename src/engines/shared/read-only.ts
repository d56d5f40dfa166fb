import type { Engine, Records } from '../../core/contract/engine.ts'
import { UnsupportedError } from '../../core/contract/errors.ts'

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
  return {
    name: reader.name,
    guarantees: reader.guarantees,
    defaultTtlMs: reader.defaultTtlMs,
    defaultRequestTimeoutMs: reader.defaultRequestTimeoutMs,
    get storageLocation() {
      return reader.storageLocation
    },
    records: records && {
      read: (kind, name) => records.read(kind, name),
      list: (kind, query) => records.list(kind, query),
      write: refuse,
    },
    whenConnected: async () => await reader.whenConnected?.(),
    connectRemainingMs: () => reader.connectRemainingMs?.() ?? 0,
    inspect: (name, options) => reader.inspect(name, options),
    list: (query) => reader.list(query),
    recovery: async () => (await reader.recovery?.()) ?? null,
    // A full diagnosis tries writes.
    diagnose: async (expected) => (await reader.diagnose?.({ ...expected, quick: true })) ?? [],
    close: (withinMs) => reader.close(withinMs),
    acquire: refuse,
    wait: refuse,
    renew: ([entry]) => refuse(entry),
    release: refuse,
    endRecovery: refuse,
  }
}
