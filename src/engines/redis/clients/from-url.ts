import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { pemProblem } from '../../shared/pem.ts'
import { parseAddress } from './base/address.ts'
import type { Address, TlsOptions, Transport, TransportOptions } from './base/transport.ts'
import type { ParsedRedisUrl } from './base/url.ts'
import type { ClusterTransport } from './cluster/transport.ts'
import { serverTransport } from './connection/server-transport.ts'
import { withAddress } from './protocol/access.ts'
import type { Dial, Purpose } from './protocol/connection.ts'
import { createDial } from './protocol/resp-connection.ts'
import { type Credentials, type ServerTarget, withServerName } from './protocol/target.ts'
import type { SentinelMonitor } from './sentinel/monitor.ts'

/** Classes that are imported on demand, unless the caller already has them. */
export interface LoadedTopologies {
  readonly ClusterTransport: typeof ClusterTransport
  readonly SentinelMonitor: typeof SentinelMonitor
}

/** Creates a transport that needs no client library. */
export async function transportFromUrl(
  url: ParsedRedisUrl,
  options: TransportOptions,
  tls: TlsOptions = {},
  loaded?: LoadedTopologies,
): Promise<Transport> {
  const { username, password, family, db, path, keyPrefix = '' } = url
  const tlsConfig = url.tls ? await loadTlsConfig(url, tls) : undefined
  const targetAt = (
    address: Address,
    credentials: Credentials = { username, password },
  ): ServerTarget => ({
    socket: {
      ...address,
      family,
      ...(tlsConfig && withServerName(reloadCertificates(tlsConfig, url, tls), address.host)),
    },
    tls: url.tls,
    credentials: () => credentials,
    name: 'holdfast',
  })
  if (url.topology === 'cluster') {
    const dial = (node: Address, purpose: Purpose): Dial =>
      createDial(() => targetAt(node), purpose, options.access)
    const translate = (address: Address): Address => address
    const { ClusterTransport } = loaded ?? (await import('./cluster/transport.ts'))
    return new ClusterTransport(
      { client: 'holdfast', keyPrefix, seeds: () => url.addresses, translate, dial },
      options,
    )
  }
  const [first] = url.addresses
  const server = () => ({
    ...targetAt(first),
    db,
    ...(path === undefined ? {} : { socket: { path } }),
  })
  const monitor =
    url.topology === 'sentinel'
      ? await createSentinelMonitor(url, options, targetAt, loaded)
      : undefined
  const resolveTarget =
    monitor?.resolver((name) => ({ ...targetAt(parseAddress(name)), db })) ?? server
  const profile = {
    client: 'holdfast',
    topology: url.topology,
    keyPrefix,
    downAfterMs: () => monitor?.downAfterMs(),
    close: () => monitor?.close(),
  } as const
  return serverTransport(profile, resolveTarget, options)
}

async function createSentinelMonitor(
  { addresses, primaryName, sentinelUsername, sentinelPassword }: ParsedRedisUrl,
  options: TransportOptions,
  targetAt: (address: Address, credentials: Credentials) => ServerTarget,
  loaded: LoadedTopologies | undefined,
): Promise<SentinelMonitor<Address>> {
  const { SentinelMonitor } = loaded ?? (await import('./sentinel/monitor.ts'))
  const credentials = { username: sentinelUsername, password: sentinelPassword }
  return new SentinelMonitor(options, {
    name: primaryName ?? '',
    sentinels: addresses,
    dial: (sentinel) =>
      createDial(
        withAddress(() => targetAt(sentinel, credentials), options.access),
        'subscriptions',
      ),
  })
}

/** Options for `tls.connect`. */
interface TlsConfig {
  readonly ca?: Buffer
  readonly cert?: Buffer
  readonly key?: Buffer
  readonly servername: string
}

/**
 * Rereads the PEM files for a new connection, because certificates are rotated while the process
 * runs. If a file cannot be read, its initial contents are used.
 */
function reloadCertificates(tlsConfig: TlsConfig, url: ParsedRedisUrl, tls: TlsOptions): TlsConfig {
  const reloaded: Partial<Record<'ca' | 'cert' | 'key', Buffer>> = {}
  for (const name of ['ca', 'cert', 'key'] as const) {
    const file = url[name]
    if (file === undefined || tls[name] !== undefined) continue
    try {
      const contents = readFileSync(file)
      // A file is briefly empty while it is rewritten, and a pipe can be read only once.
      if (contents.length > 0) reloaded[name] = contents
    } catch {
      // The file may be missing during a rotation.
    }
  }
  return { ...tlsConfig, ...reloaded }
}

async function loadTlsConfig(url: ParsedRedisUrl, tls: TlsOptions): Promise<TlsConfig> {
  const rejectUnauthorized = tls.rejectUnauthorized ?? url.rejectUnauthorized
  const config = {
    ...(await loadPem('ca', url.ca, tls.ca)),
    ...(await loadPem('cert', url.cert, tls.cert)),
    ...(await loadPem('key', url.key, tls.key)),
    // Empty for an IP address, which SNI does not allow.
    servername: tls.serverName ?? url.serverName,
    ...(rejectUnauthorized === undefined ? {} : { rejectUnauthorized }),
  }
  const usesCa = rejectUnauthorized ?? process.env['NODE_TLS_REJECT_UNAUTHORIZED'] !== '0'
  for (const name of ['ca', 'cert', 'key'] as const) {
    const contents = name === 'ca' && !usesCa ? undefined : config[name]
    const problem = contents && pemProblem(contents, name === 'key')
    if (problem === undefined) continue
    const source =
      tls[name] === undefined ? `file that the Redis URL names as "${name}"` : `option tls.${name}`
    throw new TypeError(`The ${source} ${problem}`)
  }
  return config
}

async function loadPem(
  name: 'ca' | 'cert' | 'key',
  file: string | undefined,
  inline: string | Uint8Array | undefined,
): Promise<{ ca?: Buffer; cert?: Buffer; key?: Buffer }> {
  if (inline !== undefined) return { [name]: Buffer.from(inline) }
  if (file === undefined) return {}
  try {
    return { [name]: await readFile(file) }
  } catch (cause) {
    const { code = 'not a regular file' } = cause as NodeJS.ErrnoException
    const problem = `The file that the Redis URL names as "${name}" cannot be read (${code}): check its path.`
    throw new TypeError(problem, { cause })
  }
}
