import type { Reply } from '../base/port.ts'

/** What HELLO tells of a connection and of its server. It needs no right. */
export interface Introduction {
  /** What the server calls the connection. */
  readonly id: Reply | undefined
  readonly isReplica: boolean
}

/** Reads the answer of HELLO, a list of names and values; of any other it knows nothing. */
export function readHello(reply: unknown): Introduction {
  const all: readonly Reply[] = Array.isArray(reply) ? reply : []
  const told = (name: string): Reply | undefined => {
    const at = all.indexOf(name)
    return at === -1 ? undefined : all[at + 1]
  }
  return { id: told('id'), isReplica: told('role') === 'replica' }
}
