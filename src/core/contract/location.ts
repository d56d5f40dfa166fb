/** Where a Holdfast stores its locks. It contains no credentials, so it is safe to log. */
export interface StorageLocation {
  /** The engine's name, such as `redis`. */
  readonly engine: string
  /** The server's URL or the file's path. Absent for your own client, or before first use. */
  readonly address?: string
  /** The Redis key prefix, including that of your client. */
  readonly prefix?: string
  /** The `namespace` setting, if any. */
  readonly namespace?: string
  /** With `readOnly`: why there is nothing to read, if the file or schema does not exist. */
  readonly missing?: string
}

/** One line for messages, such as `redis://cache:6379 (prefix "holdfast:", namespace "staging")`. */
export function formatLocation(location: StorageLocation): string {
  const { engine, address, prefix, namespace, missing } = location
  const isUrl = engine !== 'quorum' && address?.includes('://') === true
  const store = address === undefined ? engine : isUrl ? address : `${engine}:${address}`
  const details = Object.entries({ prefix, namespace })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name} ${JSON.stringify(value)}`)
  if (missing !== undefined) details.push(missing)
  return details.length === 0 ? store : `${store} (${details.join(', ')})`
}
