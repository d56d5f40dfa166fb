import { systemRandom } from '../../system/random.ts'
import { lockKeys } from './keys.ts'
import type { Requests } from './requests.ts'
import { shardProbe } from './scripts.generated.ts'

/** Enough to miss a shard with a tenth of the keys once in 700,000 probes. */
export const PROBE_MARKERS = 128

/**
 * Whether all locks are on one server. A sharding proxy may route a script by its first key without
 * checking the others, and a batch would then grant locks on the wrong shard. So one script sets a
 * marker for many lock names, and each must be found by a script that is routed on its own.
 */
export async function isUnsharded(
  requests: Requests,
  prefix: string,
  clientPrefix: string,
): Promise<boolean> {
  const id = systemRandom.identity()
  const markers = Array.from(
    { length: PROBE_MARKERS },
    (_, index) => lockKeys(prefix, `~probe:${id}:${index}`, clientPrefix).alive,
  )
  const run = (action: string, keys: readonly string[]) =>
    requests.run('probe', { script: shardProbe, keys, args: [action] })
  await run('set', markers)
  const results = await Promise.all(markers.map((marker) => run('delete', [marker])))
  return results.every(({ reply }) => reply[0] === 1)
}
