import type { Finding } from '../../../../core/contract/finding.ts'
import { hashTag } from '../../clients/base/slots.ts'

/** `fencedSet`, connecting and `diagnose()` leave these without using a lock. */
const NOT_A_LOCK = /\}~(written|history|lists|users)|holdfast-diagnosis:/

/**
 * Finds auxiliary keys of processes that split the same full prefix differently between `keyPrefix`
 * and `prefix`. It is only a note, because such keys outlive the processes.
 */
export function layoutFindings(
  keys: readonly string[],
  prefix: string,
  clientPrefix: string,
): Finding[] {
  const full = clientPrefix + prefix
  const tag = hashTag(full)
  for (let at = 0; at <= full.length; at++) {
    const [head, tail] = [full.slice(0, at), full.slice(at)]
    const start = tag === undefined ? `${head}{${full}` : `${head}{${tag}}~`
    const matches = (key: string): boolean =>
      key.startsWith(start) &&
      (tag === undefined || key.startsWith(tail, key.indexOf(':', start.length) + 1)) &&
      !NOT_A_LOCK.test(key)
    if (head === clientPrefix || !keys.some(matches)) continue
    // Every prefix starts with an empty tail, which therefore says nothing about theirs.
    const settings = `keyPrefix ${JSON.stringify(head)}${tail && ` and prefix ${JSON.stringify(tail)}`}`
    return [
      {
        code: 'key-layout',
        severity: 'note',
        seen: `Keys that start with ${JSON.stringify(start)} were written with ${settings}.`,
        endangers:
          'This connection does not share their semaphores, read-write locks, results or jobs.',
        advice:
          'Give every process the same keyPrefix and prefix. Both are URL parameters. ' +
          'Jobs under the unused settings are reported until holdfast jobs --forget deletes them there.',
      },
    ]
  }
  return []
}
