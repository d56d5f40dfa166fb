import type { Reply } from '../base/port.ts'
import { type Address, nameOf } from '../cluster/slot-map.ts'

/** What one Sentinel says of the primary. */
export interface SentinelWord {
  /** `host:port`, as this Sentinel spells it. */
  readonly primary: string
  /** Grows with every failover. Missing where the Sentinel was not asked, or does not tell it. */
  readonly epoch?: number | undefined
  /** Which server it is, however its address is spelled; missing where that is not known. */
  readonly runId?: string | undefined
}

/** What the words of several Sentinels come to. */
export interface SentinelVerdict {
  readonly primary: string
  /** All addresses that mean the primary, its own among them. */
  readonly names: ReadonlySet<string>
  /** The addresses of other servers that a Sentinel names. */
  readonly others: ReadonlySet<string>
  /** Those of them that a later failover has left. */
  readonly outdated: ReadonlySet<string>
}

/**
 * Reads the answer of SENTINEL MASTER, a list of names and values. A Sentinel that leads a failover
 * names the new primary already while it still tells the details of the old one.
 */
export function readDetails(primary: string, reply: Reply): SentinelWord {
  const all: readonly Reply[] = Array.isArray(reply) ? reply : []
  const told = (name: string): string | undefined => {
    const at = all.findIndex((each, index) => index % 2 === 0 && each === name)
    return at === -1 ? undefined : String(all[at + 1])
  }
  const epoch = told('config-epoch')
  const isOfPrimary = addressName(told('ip') ?? '', told('port') ?? '') === primary
  return {
    primary,
    epoch: epoch === undefined ? undefined : Number(epoch),
    // A Sentinel that has not reached the server yet tells an empty one.
    runId: (isOfPrimary && told('runid')) || undefined,
  }
}

/**
 * Whom to believe: the Sentinels that know of the latest failover. Where that does not decide, most
 * Sentinels do, and then the address itself: processes that list the same Sentinels in different
 * orders must not go to different servers. `failed` is an address that just led to no primary.
 */
export function believed(
  words: readonly SentinelWord[],
  failed?: string,
): SentinelVerdict | undefined {
  const latest = Math.max(...words.map(epochOf))
  const current = words.filter((word) => epochOf(word) === latest)
  const votes = ({ primary }: SentinelWord): number =>
    current.filter((word) => word.primary === primary).length
  const [best] = current.sort(
    (a, b) =>
      Number(a.primary === failed) - Number(b.primary === failed) ||
      votes(b) - votes(a) ||
      (a.primary < b.primary ? -1 : 1),
  )
  if (best === undefined) return undefined
  const names = addresses(current.filter((word) => isSame(word, best)))
  const others = words.filter(({ primary }) => !names.has(primary))
  const outdated = others.filter(({ epoch = latest }) => epoch < latest)
  return { primary: best.primary, names, others: addresses(others), outdated: addresses(outdated) }
}

export function addressName(host: string, port: string): string {
  return nameOf({ host, port: Number(port) } satisfies Address)
}

function addresses(words: readonly SentinelWord[]): ReadonlySet<string> {
  return new Set(words.map(({ primary }) => primary))
}

function epochOf({ epoch = -1 }: SentinelWord): number {
  return epoch
}

/** Some Sentinels tell the hostname of a server, where others tell its address. */
function isSame(one: SentinelWord, other: SentinelWord): boolean {
  if (one.primary === other.primary) return true
  if (one.epoch === undefined || one.epoch !== other.epoch) return false
  // Sentinels that were set up by hand begin with one epoch, whichever server each was given.
  return one.runId === undefined || other.runId === undefined || one.runId === other.runId
}
