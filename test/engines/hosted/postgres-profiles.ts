import type { Handlers, Link, Profile } from '../../../scripts/servers/relay.mjs'

/** Supavisor's text, from lib/supavisor/client_handler/error.ex. */
export const MAX_CLIENTS =
  'MaxClientsInSessionMode: max clients reached - in Session mode max clients are limited to pool_size'

/** Neon's proxy sends each of its own errors with XX000: see proxy/src/stream.rs. */
export const NO_COMPUTE = "Couldn't connect to compute node"

const READY_FOR_QUERY = Buffer.from('Z\0\0\0\x05I')
const BACKEND_KEY_DATA = Buffer.from('K\0\0\0\x0c')

/** Sends an ErrorResponse and disconnects. */
export function fail(link: Link, message: string, state = 'XX000'): void {
  const packet = Buffer.from(`E\0\0\0\0SFATAL\0VFATAL\0C${state}\0M${message}\0\0`)
  packet.writeInt32BE(packet.length - 1, 1)
  link.toClient(packet)
  link.close()
}

/** Refuses every login. */
export function refusing(message: string, state?: string): Profile {
  return (link) => ({ fromClient: () => fail(link, message, state) })
}

/** Like most poolers, reports a process ID that is not the backend's. */
export function hidePid(link: Link): Handlers {
  let isLoggedIn = false
  return {
    fromServer(bytes) {
      const at = isLoggedIn ? -1 : bytes.indexOf(BACKEND_KEY_DATA)
      if (at !== -1) bytes.writeInt32BE(-1, at + BACKEND_KEY_DATA.length)
      isLoggedIn ||= at !== -1
      link.toClient(bytes)
    },
  }
}

/** Supabase's pooler in session mode, which admits a limited number of clients. */
export function supabase(maxClients: number): Profile {
  return (link) => (link.others < maxClients ? hidePid(link) : refusing(MAX_CLIENTS)(link))
}

/** Neon's proxy, which refuses connections while `isWaking` returns true. */
export function neon(isWaking: () => boolean): Profile {
  return (link) => (isWaking() ? refusing(NO_COMPUTE)(link) : hidePid(link))
}

/** A proxy that completes the login, and then passes nothing on. */
export function stallAfterLogin(link: Link): Handlers {
  let isLoggedIn = false
  return {
    fromClient: (bytes) => isLoggedIn || link.toServer(bytes),
    fromServer(bytes) {
      isLoggedIn ||= bytes.includes(READY_FOR_QUERY)
      link.toClient(bytes)
    },
  }
}
