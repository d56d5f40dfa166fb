import { realpathSync } from 'node:fs'

/** The IANA name of the system's zone, which `TZ` hides from Intl. */
export function systemZone(): string | undefined {
  const { TZ: zone } = process.env
  if (zone === undefined) return intlZone()
  delete process.env['TZ']
  try {
    return intlZone()
  } finally {
    process.env['TZ'] = zone
  }
}

/** The IANA name of the zone that `TZ` selects, or of the system's if it is not set. */
export function localZone(): string | undefined {
  const zone = process.env['TZ']?.replace(/^:/, '')
  // Intl has no name for any of these.
  if (zone === '' || zone === 'UTC0' || zone === 'GMT0') return 'UTC'
  if (zone === '/etc/localtime') return systemZone()
  return (zone?.startsWith('/') ? zoneOfFile(zone) : undefined) ?? intlZone()
}

/**
 * - `rule`: given a POSIX rule such as `CET-1CEST,M3.5.0,M10.5.0/3`, Intl reports the system's zone.
 * - `abbreviation`: Intl reads `CST` as Chicago and `BST` as Dhaka, but the C library as UTC.
 */
export type LocalZoneDoubt = 'rule' | 'abbreviation'

/** The IANA names of three letters, which Intl and the C library read alike. */
const SHORT_NAMES = /^(UTC|UCT|GMT|[CEMW]ET|[EHM]ST|PRC|ROC|ROK)$/i

/** Why `localZone` may differ from the zone that other programs take from `TZ`. */
export function localZoneDoubt(): LocalZoneDoubt | undefined {
  const zone = process.env['TZ'] ?? ''
  const name = zone.replace(/^:/, '')
  if (/^[a-z]{3}$/i.test(name) && !SHORT_NAMES.test(name)) return 'abbreviation'
  const isRule = /^(<.*>|[a-z]+)[+-]?\d/i.test(zone)
  const isName = /^(UTC0|GMT[+-]?0|EST5EDT|CST6CDT|MST7MDT|PST8PDT)$/.test(zone)
  return isRule && !isName ? 'rule' : undefined
}

function intlZone(): string | undefined {
  const { timeZone } = Intl.DateTimeFormat().resolvedOptions()
  return timeZone === 'Etc/Unknown' ? undefined : timeZone
}

function zoneOfFile(path: string): string | undefined {
  try {
    return /\/zoneinfo\/(?:posix\/)?(.+)/.exec(realpathSync(path))?.[1]
  } catch {
    return undefined
  }
}
