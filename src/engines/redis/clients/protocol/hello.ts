import type { Reply } from '../base/transport.ts'

export interface HelloReply {
  /** The server-assigned client ID. */
  readonly id: Reply | undefined
  readonly isReplica: boolean
  readonly isSentinel: boolean
}

/** Parses HELLO's flat list of names and values. Any other input is treated as an empty list. */
export function parseHello(reply: unknown): HelloReply {
  const fields: readonly Reply[] = Array.isArray(reply) ? reply : []
  const field = (name: string): Reply | undefined => {
    const index = fields.indexOf(name)
    return index === -1 ? undefined : fields[index + 1]
  }
  return {
    id: field('id'),
    isReplica: field('role') === 'replica',
    isSentinel: field('mode') === 'sentinel',
  }
}
