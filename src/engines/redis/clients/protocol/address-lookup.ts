import { lookup as resolve } from 'node:dns'
import { BlockList, isIP, type LookupFunction } from 'node:net'

/** The `net.connect` options that determine the remote address. */
export interface Destination {
  readonly host?: string | undefined
  readonly port?: number | string | undefined
  readonly path?: string | undefined
  readonly family?: number | string | null | undefined
  readonly lookup?: LookupFunction | undefined
}

/** Resolves a host to all its IP addresses, or to none if the lookup fails. */
export function lookupAddresses({
  host = 'localhost',
  family,
  lookup = resolve,
}: Destination): Promise<readonly string[]> {
  if (isIP(host) !== 0) return Promise.resolve([host])
  const options = { all: true, family: Number(family) || 0 }
  return new Promise((resolve) => {
    lookup(host, options, (error, result) => resolve(error ? [] : toAddressList(result)))
  })
}

/** A custom `lookup` may ignore `all` and return a single address. */
function toAddressList(
  result: string | readonly { readonly address: string }[],
): readonly string[] {
  return typeof result === 'string' ? [result] : result.map(({ address }) => address)
}

/** Compares with a BlockList, which handles equivalent IPv6 forms and IPv4-mapped addresses. */
export function includesAny(addresses: readonly string[], candidates: readonly string[]): boolean {
  const list = new BlockList()
  for (const ip of addresses) if (isIP(ip)) list.addAddress(withoutZone(ip), familyOf(ip))
  return candidates.some((ip) => isIP(ip) !== 0 && list.check(withoutZone(ip), familyOf(ip)))
}

/** Removes an IPv6 zone ID such as `%eth0`. */
function withoutZone(address: string): string {
  return address.replace(/%.*/, '')
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 4 ? 'ipv4' : 'ipv6'
}
