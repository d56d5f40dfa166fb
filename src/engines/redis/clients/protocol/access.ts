import { isIP } from 'node:net'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import type { AccessOptions, Address } from '../base/port.ts'
import { Explained, messageOf } from './failure.ts'
import type { Credentials, Find, Login, ServerTarget } from './wire.ts'

const OWN = 'one of the functions that redis() or connect() was given for its connections failed'

/** Lets what the user said about all connections win over what the client or the URL says. */
export function withAccess(find: Find, access: AccessOptions | undefined): Find {
  if (access === undefined || Object.keys(access).length === 0) return find
  const { username, password, database, address } = access
  return async (watcher) => {
    const found = await find(watcher)
    const target = {
      ...found,
      credentials:
        username === undefined && password === undefined
          ? found.credentials
          : loginBy(access, found.credentials),
      ...(database === undefined ? {} : { db: database }),
    }
    if (address === undefined) return target
    try {
      return await elsewhere(target, address)
    } catch (error) {
      found.left?.()
      throw error
    }
  }
}

/** Only the address, for the Sentinels: they have users of their own. */
export function withAddress(find: Find, access: AccessOptions | undefined): Find {
  const { address } = access ?? {}
  return withAccess(find, address === undefined ? undefined : { address })
}

/** What the option `password` says now. */
export async function passwordOf({ password }: AccessOptions): Promise<string | undefined> {
  if (typeof password !== 'function') return password
  const given: unknown = await own('password', password)
  if (typeof given === 'string' && given !== '') return given
  throw new Explained(`password() gave ${given === '' ? 'an empty text' : typeof given}`, OWN)
}

/** Where the option `address` leads. */
export async function addressBy(
  address: NonNullable<AccessOptions['address']>,
  announced: Address,
): Promise<Address> {
  const { host, port } = await own('address', () => address(announced))
  if (typeof host === 'string' && host !== '' && Number.isInteger(port)) return { host, port }
  throw new Explained(
    `address() gave no { host, port } for ${announced.host}:${announced.port}`,
    OWN,
  )
}

async function own<T>(name: string, call: () => T | Promise<T>): Promise<T> {
  try {
    return await call()
  } catch (error) {
    throw new Explained(`${name}() failed: ${messageOf(error)}`, OWN, error)
  }
}

function loginBy(
  access: AccessOptions,
  theirs: ServerTarget['credentials'],
): ServerTarget['credentials'] {
  return async (authenticate) => {
    const { username } = access
    const password = await passwordOf(access)
    // The client's own source is not asked in vain: it may be what does not work.
    if (username !== undefined && password !== undefined) return { username, password }
    const changed = (next: Credentials) => authenticate({ ...next, ...given })
    const given = {
      ...(username === undefined ? {} : { username }),
      ...(password === undefined ? {} : { password }),
    }
    const login: Login | undefined = await theirs?.(changed)
    return { ...login, ...given }
  }
}

interface To extends Partial<Address> {
  readonly path?: string | undefined
  readonly servername?: string
}

async function elsewhere(
  target: ServerTarget,
  address: NonNullable<AccessOptions['address']>,
): Promise<ServerTarget> {
  const { servername, ...socket } = target.socket as To
  const { path, host = 'localhost', port = 6379 } = socket
  if (path || target.makeSocket) return target
  const to = await addressBy(address, { host, port })
  const identity = servername ? { servername } : target.tls ? identityOf(host) : {}
  return { ...target, socket: { ...identity, ...socket, ...to } }
}

/** The certificate is that of the server, whatever leads to it. */
function identityOf(host: string): object {
  if (isIP(host) === 0) return { servername: host }
  return {
    checkServerIdentity: (_: string, certificate: PeerCertificate) =>
      checkServerIdentity(host, certificate),
  }
}
