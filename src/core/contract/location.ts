/** Where a Holdfast stores its locks. It contains no credentials, so it is safe to log. */
export interface StorageLocation {
  /** The engine's name, such as `redis`. */
  readonly engine: string
  /** The server's URL or the file's path. Absent for your own client, or before first use. */
  readonly address?: string
  /** The Redis key prefix: `keyPrefix` followed by the `prefix` setting. */
  readonly prefix?: string
  /** The `keyPrefix` of the Redis client or URL, if any. */
  readonly keyPrefix?: string
  /** The `namespace` setting, if any. */
  readonly namespace?: string
  /** With `readOnly`: why there is nothing to read, if the file or schema does not exist. */
  readonly missing?: string
}

/** The `prefix` setting that reaches the location's keys, together with its `keyPrefix`. */
export function prefixSetting({ prefix, keyPrefix = '' }: StorageLocation): string | undefined {
  return prefix?.slice(keyPrefix.length)
}

/** One line for messages, such as `redis://cache:6379 (prefix "holdfast:", namespace "staging")`. */
export function formatLocation(location: StorageLocation): string {
  const { engine, address } = location
  const isUrl = engine !== 'quorum' && address?.includes('://') === true
  const store = address === undefined ? engine : isUrl ? address : `${engine}:${address}`
  return store + formatSettings(location)
}

/** The part of `formatLocation` after the address. */
export function formatSettings(location: StorageLocation): string {
  const { keyPrefix, namespace, missing } = location
  const details = Object.entries({ keyPrefix, prefix: prefixSetting(location), namespace })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name} ${JSON.stringify(value)}`)
  if (missing !== undefined) details.push(missing)
  return details.length === 0 ? '' : ` (${details.join(', ')})`
}
