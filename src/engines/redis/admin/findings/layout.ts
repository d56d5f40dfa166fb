import type { Finding } from '../../../../core/contract/finding.ts'
import { hashTag } from '../../clients/base/slots.ts'

/** `fencedSet`, connecting and `diagnose()` leave these without using a lock. */
const NOT_A_LOCK = /\}~(written|history|lists|users)|holdfast-diagnosis:/

const MAX_LISTED = 10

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

/** The `keyPrefix` of the process that wrote this auxiliary key. It is `''` only for `prefix`. */
export function keyPrefixOf(key: string, prefix: string): string | undefined {
  if (NOT_A_LOCK.test(key)) return undefined
  for (let at = key.indexOf('{'); at !== -1; at = key.indexOf('{', at + 1)) {
    const head = key.slice(0, at)
    // The tag is the lock key, its own hash tag or that of `head`. Records end in the lock key.
    const [, tag, lock] = /^\{([^}]*)\}~[a-z]+(?::(.*))?$/s.exec(key.slice(at)) ?? []
    if (tag === undefined) continue
    if (tag.startsWith(head || prefix) || tag === hashTag(head) || lock?.startsWith(prefix))
      return head
  }
  return undefined
}

/** Other applications may share the server, so this is only for a `status` that found nothing. */
export function keyPrefixFinding(keyPrefixes: readonly string[]): Finding {
  const sorted = keyPrefixes.toSorted()
  const quoted = sorted.map((keyPrefix) => JSON.stringify(keyPrefix))
  const example = encodeURIComponent(String(sorted[0])).replaceAll('%3A', ':')
  const others = quoted.length > MAX_LISTED ? ` and ${quoted.length - MAX_LISTED} more` : ''
  return {
    code: 'key-layout',
    severity: 'note',
    seen: `The server has Holdfast's keys under keyPrefix ${quoted.slice(0, MAX_LISTED).join(', ')}${others}.`,
    endangers: 'This connection does not see their locks or jobs.',
    advice: `If they are your application's, add its setting to the URL, as in "?keyPrefix=${example}".`,
  }
}
