import { readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Address, PortOptions, RedisPort } from './base/port.ts'
import type { ParsedRedisUrl } from './base/url.ts'
import { addressOf } from './cluster/slot-map.ts'
import { ClusterPort } from './cluster/transport.ts'
import { ClientPort } from './connection/server-transport.ts'
import { withAccess, withAddress } from './protocol/access.ts'
import type { Dial, Purpose } from './protocol/connection.ts'
import { type Credentials, dialBy, named, type ServerTarget } from './protocol/wire.ts'
import { SwitchNews } from './sentinel/monitor.ts'

/** What the port is called in messages. */
const CLIENT = 'holdfast'

/**
 * What a TLS connection is made with, each in PEM: the certificate authority to trust instead of
 * those of Node, and the client's own certificate and key where the server asks for one.
 */
export interface TlsOptions {
  readonly ca?: string | Uint8Array | undefined
  readonly cert?: string | Uint8Array | undefined
  readonly key?: string | Uint8Array | undefined
  /** The name that certificates are checked against, instead of the host's. */
  readonly serverName?: string | undefined
  /**
   * With `false` any certificate will do, also one that the server signed itself: nobody can read
   * what is said, but who answers is not known. `true` by default.
   */
  readonly rejectUnauthorized?: boolean | undefined
}

/** A port for a URL, which needs no client library. */
export async function portFromUrl(
  url: ParsedRedisUrl,
  options: PortOptions,
  tls: TlsOptions = {},
): Promise<RedisPort> {
  const { username, password, family, db, path } = url
  const secret = url.tls ? await certificates(url, tls) : undefined
  const to = (
    address: Address,
    credentials: Credentials = { username, password },
  ): ServerTarget => ({
    socket: { ...address, family, ...(secret && named(renewed(secret, url, tls), address.host)) },
    tls: url.tls,
    credentials: () => credentials,
    name: CLIENT,
  })
  const keyPrefix = ''
  if (url.topology === 'cluster') {
    const dial = (node: Address, purpose: Purpose): Dial =>
      dialBy(
        withAccess(() => to(node), options.access),
        purpose,
      )
    const translate = (address: Address): Address => address
    return new ClusterPort(
      { client: CLIENT, keyPrefix, seeds: () => url.addresses, translate, dial },
      options,
    )
  }
  const [first] = url.addresses
  const server = () => ({ ...to(first), db, ...(path === undefined ? {} : { socket: { path } }) })
  const news = url.topology === 'sentinel' ? sentinels(url, options, to) : undefined
  const find = withAccess(
    news?.find((name) => ({ ...to(addressOf(name)), db })) ?? server,
    options.access,
  )
  return new ClientPort(
    {
      client: CLIENT,
      topology: url.topology,
      keyPrefix,
      dialCommands: dialBy(find, 'commands'),
      dialSubscriptions: dialBy(find, 'subscriptions'),
      close: () => news?.close(),
    },
    options,
  )
}

function sentinels(
  { addresses, primaryName, sentinelUsername, sentinelPassword }: ParsedRedisUrl,
  options: PortOptions,
  to: (address: Address, credentials: Credentials) => ServerTarget,
): SwitchNews<Address> {
  const credentials = { username: sentinelUsername, password: sentinelPassword }
  return new SwitchNews(options, {
    name: primaryName ?? '',
    sentinels: addresses,
    dial: (sentinel) =>
      dialBy(
        withAddress(() => to(sentinel, credentials), options.access),
        'subscriptions',
      ),
  })
}

/** What a connection is made with, by the names of `node:tls`. */
interface Secret {
  readonly ca?: Buffer
  readonly cert?: Buffer
  readonly key?: Buffer
  readonly servername: string
}

/**
 * With the files as they are now: certificates are renewed while a program runs, and a new
 * connection with the old one would be refused. What cannot be read stays as it was.
 */
function renewed(secret: Secret, url: ParsedRedisUrl, tls: TlsOptions): Secret {
  const found: Partial<Record<'ca' | 'cert' | 'key', Buffer>> = {}
  for (const name of ['ca', 'cert', 'key'] as const) {
    const file = url[name]
    if (file === undefined || tls[name] !== undefined) continue
    try {
      const text = readFileSync(file)
      // One that is being written is empty for a moment, and a pipe is so for ever.
      if (text.length > 0) found[name] = text
    } catch {
      // Between two versions of a file there may be none.
    }
  }
  return { ...secret, ...found }
}

async function certificates(url: ParsedRedisUrl, tls: TlsOptions): Promise<Secret> {
  const rejectUnauthorized = tls.rejectUnauthorized ?? url.rejectUnauthorized
  return {
    ...(await pem('ca', url.ca, tls.ca)),
    ...(await pem('cert', url.cert, tls.cert)),
    ...(await pem('key', url.key, tls.key)),
    // A name is checked against the certificate; an address cannot be asked for by name.
    servername: tls.serverName ?? url.serverName,
    ...(rejectUnauthorized === undefined ? {} : { rejectUnauthorized }),
  }
}

async function pem(
  name: 'ca' | 'cert' | 'key',
  file: string | undefined,
  given: string | Uint8Array | undefined,
): Promise<{ ca?: Buffer; cert?: Buffer; key?: Buffer }> {
  if (given !== undefined) return { [name]: Buffer.from(given) }
  if (file === undefined) return {}
  try {
    return { [name]: await readFile(file) }
  } catch (cause) {
    const { code = 'it is no file' } = cause as NodeJS.ErrnoException
    const problem = `The file that the Redis URL names as "${name}" cannot be read (${code}): check its path.`
    throw new TypeError(problem, { cause })
  }
}
