import { StaleFenceError } from '../../core/contract/errors.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { optionalDuration } from '../../core/options/options.ts'
import { checkInteger, checkObject, formatValue } from '../../core/options/validation.ts'
import { warn } from '../../system/warnings.ts'
import type { RedisClient } from './clients/detect.ts'
import { evaluatorFor } from './clients/evaluate.ts'
import { fenceMarkerKey } from './commands/keys.ts'
import { fenceGuard as guard, fencedSet as script } from './scripts.generated.ts'

const OPTION_NAMES = optionNames<FencedWrite>('fencedSet', { fence: true, expireMs: true })

/** Minimum TTL of the stored token. A holder that stalls for longer may not be rejected. */
const MIN_MARKER_TTL_MS = 86_400_000

/** Options for `fencedSet`. A lease can be passed directly. */
export interface FencedWrite {
  /** The fencing token of the lease that protects the write. */
  readonly fence: number
  /** TTL of the value: 1 to 2147483647. Default: no expiry. */
  readonly expireMs?: number | undefined
}

/**
 * Sets a Redis string key, or rejects with `StaleFenceError` if it was already written with a
 * greater fencing token. The same token may write again. Read the value with a plain GET.
 *
 * The highest token is stored in `{<key>}~written`, in the same hash slot, for as long as the value
 * and at least one day. The write goes through your client, with its key prefix and its errors.
 * Rejects with TypeError or RangeError for invalid arguments.
 *
 * @example
 * ```ts
 * await holdfast.mutex('report').run(async (lease) => {
 *   await fencedSet(client, 'report:daily', await buildReport(), lease)
 * })
 * ```
 */
export async function fencedSet(
  client: RedisClient,
  key: string,
  value: string | Uint8Array,
  write: FencedWrite,
): Promise<void> {
  const evaluator = evaluatorFor(client, 'fencedSet')
  if (typeof key !== 'string' || key === '') {
    throw new TypeError(`key must be a non-empty string, got ${formatValue(key)}.`)
  }
  if (typeof value !== 'string' && !(value instanceof Uint8Array)) {
    throw new TypeError(`value must be a string or a Uint8Array, got ${formatValue(value)}.`)
  }
  checkObject('write', write)
  checkOptionNames(write, OPTION_NAMES, warn)
  const { fence } = write
  checkInteger('fence', fence, 1, Number.MAX_SAFE_INTEGER)
  const expireMs = optionalDuration('expireMs', write.expireMs, 1)
  const markerTtlMs = expireMs === undefined ? 0 : Math.max(expireMs, MIN_MARKER_TTL_MS)
  const reply = await evaluator.evaluate(
    script.source,
    [fenceMarkerKey(key, evaluator.keyPrefix), key],
    [String(fence), String(markerTtlMs), value, String(expireMs ?? 0)],
  )
  const later = Number(String(reply))
  if (later !== 0) throw new StaleFenceError(key, fence, later)
}

/**
 * Lua code to prepend to your own script. If the fencing token is stale, the script changes nothing
 * and fails with an error that starts with `STALEFENCE`.
 *
 * `KEYS[1]` is a dedicated key for the highest token, `ARGV[1]` is the token, and `ARGV[2]` is that
 * key's TTL in milliseconds after each write (`0`: no expiry). Your own keys and arguments start at
 * `KEYS[2]` and `ARGV[3]`.
 *
 * @example
 * ```ts
 * const script = `${fenceGuard} return redis.call('RPUSH', KEYS[2], ARGV[3])`
 * await ioredis.eval(script, 2, '{log}:fence', '{log}', lease.fence, 0, 'done')
 * ```
 */
export const fenceGuard: string = guard.source
