import { defined } from '../base/defined.ts'
import type { AccessOptions, Address } from '../base/transport.ts'
import { ErrorWithAdvice, messageOf } from './failure.ts'
import type { Credentials, Login, ResolveTarget, ServerTarget } from './target.ts'

const CALLBACK_ADVICE = 'a connection callback passed to redis() or connect() failed'

/** Applies the access options on top of the settings from the client or URL. */
export function withAccess(
  resolveTarget: ResolveTarget,
  access: AccessOptions | undefined,
): ResolveTarget {
  if (access === undefined || Object.keys(access).length === 0) return resolveTarget
  const { username, password, database, address } = access
  return async (listener) => {
    const original = await resolveTarget(listener)
    const target = {
      ...original,
      credentials:
        username === undefined && password === undefined
          ? original.credentials
          : overrideCredentials(access, original.credentials),
      ...(database === undefined ? {} : { db: database }),
    }
    if (address === undefined) return target
    try {
      return await redirectTarget(target, address)
    } catch (error) {
      original.dispose?.()
      throw error
    }
  }
}

/** Applies only the `address` option. Used for Sentinels, which have their own credentials. */
export function withAddress(
  resolveTarget: ResolveTarget,
  access: AccessOptions | undefined,
): ResolveTarget {
  const { address } = access ?? {}
  return withAccess(resolveTarget, address === undefined ? undefined : { address })
}

export async function resolvePassword({ password }: AccessOptions): Promise<string | undefined> {
  if (typeof password !== 'function') return password
  const result: unknown = await callOption('password', password)
  if (typeof result === 'string' && result !== '') return result
  throw new ErrorWithAdvice(
    `password() returned ${result === '' ? 'an empty string' : typeof result}`,
    CALLBACK_ADVICE,
  )
}

export async function mapAddress(
  address: NonNullable<AccessOptions['address']>,
  announced: Address,
): Promise<Address> {
  const { host, port } = await callOption('address', () => address(announced))
  if (typeof host === 'string' && host !== '' && Number.isInteger(port)) return { host, port }
  throw new ErrorWithAdvice(
    `address() did not return { host, port } for ${announced.host}:${announced.port}`,
    CALLBACK_ADVICE,
  )
}

async function callOption<T>(name: string, call: () => T | Promise<T>): Promise<T> {
  try {
    return await call()
  } catch (error) {
    throw new ErrorWithAdvice(`${name}() failed: ${messageOf(error)}`, CALLBACK_ADVICE, error)
  }
}

function overrideCredentials(
  access: AccessOptions,
  clientCredentials: ServerTarget['credentials'],
): ServerTarget['credentials'] {
  return async (authenticate) => {
    const { username } = access
    const password = await resolvePassword(access)
    // Skip the client's provider if it is not needed: it may be broken.
    if (username !== undefined && password !== undefined) return { username, password }
    const onChange = (next: Credentials) => authenticate({ ...next, ...overrides })
    const overrides = defined({ username, password })
    const login: Login | undefined = await clientCredentials?.(onChange)
    return { ...login, ...overrides }
  }
}

interface SocketOptions extends Partial<Address> {
  readonly path?: string | undefined
  readonly servername?: string
}

async function redirectTarget(
  target: ServerTarget,
  address: NonNullable<AccessOptions['address']>,
): Promise<ServerTarget> {
  const { servername, ...socket } = target.socket as SocketOptions
  const { path, host = 'localhost', port = 6379 } = socket
  if (path || target.createSocket) return target
  const mapped = await mapAddress(address, { host, port })
  // The certificate is verified against the original host instead of the mapped address.
  const identity = target.tls ? { servername: servername || host } : {}
  return { ...target, socket: { ...identity, ...socket, ...mapped } }
}
