import { formatAddress } from '../base/address.ts'
import { isPort } from '../base/reply-shape.ts'
import type { Reply } from '../base/transport.ts'
import { NotSent } from '../protocol/failure.ts'

/** One Sentinel's view of the primary. */
export interface SentinelReport {
  /** `host:port`, as this Sentinel announces it. */
  readonly primary: string
  /** The configuration epoch, if known. It increases with every failover. */
  readonly epoch?: number | undefined
  /** Identifies the server regardless of its address, if known. */
  readonly runId?: string | undefined
}

export interface PrimaryChoice {
  readonly primary: string
  /** All reported addresses of the chosen server, including `primary`. */
  readonly aliases: ReadonlySet<string>
  /** The reported addresses of other servers. */
  readonly others: ReadonlySet<string>
  /** The subset of `others` that was reported with an older epoch. */
  readonly outdated: ReadonlySet<string>
}

/**
 * Parses a SENTINEL MASTER reply. The leader of a failover announces the new primary while this
 * reply still describes the old one, so the run ID is used only if the addresses match.
 */
export function parseDetails(primary: string, reply: Reply): SentinelReport {
  const field = (name: string) => fieldOf(reply, name)
  const epoch = field('config-epoch') ?? ''
  const describesPrimary = addressName(field('ip'), field('port')) === primary
  return {
    primary,
    epoch: /^\d{1,15}$/.test(epoch) ? Number(epoch) : undefined,
    // The run ID is empty until the Sentinel has reached the server.
    runId: (describesPrimary && field('runid')) || undefined,
  }
}

/** Reads one field of a server's description, which is a flat list of names and values. */
export function fieldOf(reply: Reply, name: string): string | undefined {
  const fields: readonly Reply[] = Array.isArray(reply) ? reply : []
  const position = fields.findIndex((value, index) => index % 2 === 0 && value === name)
  const value = position === -1 ? undefined : fields[position + 1]
  return typeof value === 'string' || typeof value === 'number' ? String(value) : undefined
}

/**
 * Chooses among the reports with the highest epoch. Prefers an address other than `failed`, then
 * the most votes, then the lowest address. The last rule makes processes agree even if they list
 * the Sentinels in different orders.
 */
export function choosePrimary(
  reports: readonly SentinelReport[],
  failed?: string,
): PrimaryChoice | undefined {
  const latest = Math.max(...reports.map(epochOf))
  const current = reports.filter((report) => epochOf(report) === latest)
  const votes = ({ primary }: SentinelReport): number =>
    current.filter((report) => report.primary === primary).length
  const [best] = current.sort(
    (a, b) =>
      Number(a.primary === failed) - Number(b.primary === failed) ||
      votes(b) - votes(a) ||
      (a.primary < b.primary ? -1 : 1),
  )
  if (best === undefined) return undefined
  const aliases = addresses(current.filter((report) => isSameServer(report, best)))
  const others = reports.filter(({ primary }) => !aliases.has(primary))
  const outdated = others.filter(({ epoch = latest }) => epoch < latest)
  return {
    primary: best.primary,
    aliases,
    others: addresses(others),
    outdated: addresses(outdated),
  }
}

/** `undefined` unless the Sentinel has sent a host and a port. */
export function addressName(host: Reply | undefined, port: Reply | undefined): string | undefined {
  const isAddress = typeof host === 'string' && host !== '' && isPort(port)
  return isAddress ? formatAddress({ host, port: Number(port) }) : undefined
}

/** Like `addressName`, but fails the query, so that the other Sentinels decide. */
export function requireAddress(host: Reply | undefined, port: Reply | undefined): string {
  const name = addressName(host, port)
  if (name === undefined) throw new NotSent('its reply has no valid address')
  return name
}

function addresses(reports: readonly SentinelReport[]): ReadonlySet<string> {
  return new Set(reports.map(({ primary }) => primary))
}

function epochOf({ epoch = -1 }: SentinelReport): number {
  return epoch
}

/** One Sentinel may announce a host name and another the IP address of the same server. */
function isSameServer(a: SentinelReport, b: SentinelReport): boolean {
  if (a.primary === b.primary) return true
  if (a.epoch === undefined || a.epoch !== b.epoch) return false
  // Newly configured Sentinels share an epoch even if they monitor different servers.
  return a.runId === undefined || b.runId === undefined || a.runId === b.runId
}
