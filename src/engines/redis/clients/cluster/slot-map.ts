import { type Address, RedisFailure, type Reply } from '../base/port.ts'

export type { Address }

/** Which node serves which slot, as far as is known. Nodes are named `host:port`. */
export class ClusterMap {
  readonly #owners: (string | undefined)[]
  readonly #primaries: Set<string>
  /** They serve nothing, and know who does when no primary answers. */
  readonly replicas: ReadonlySet<string>

  constructor(owners: (string | undefined)[], replicas: ReadonlySet<string> = new Set()) {
    this.#owners = owners
    this.replicas = replicas
    this.#primaries = new Set(owners.filter((owner) => owner !== undefined))
  }

  /** Every node that serves slots. */
  get primaries(): ReadonlySet<string> {
    return this.#primaries
  }

  owner(slot: number): string | undefined {
    return this.#owners[slot]
  }

  /** A slot that the node serves. */
  slotOf(owner: string): number | undefined {
    const slot = this.#owners.indexOf(owner)
    return slot === -1 ? undefined : slot
  }

  /** A node said who serves this slot now. */
  moved(slot: number, owner: string): void {
    this.#owners[slot] = owner
    this.#primaries.add(owner)
  }
}

/**
 * Reads the answer of CLUSTER SLOTS. `asked` stands in for a node that does not know its own
 * address; the first node of a range is its primary, the others are replicas.
 */
export function readSlots(
  reply: Reply,
  asked: Address,
  translate: (address: Address) => Address,
): ClusterMap {
  const owners: (string | undefined)[] = []
  const replicas = new Set<string>()
  const read = (node: Reply): string | undefined => {
    const details = listOf(node)
    const host = hostOf(details, asked)
    return host && nameOf(translate({ host, port: Number(details[1]) }))
  }
  for (const range of listOf(reply)) {
    const [first, last, primary = null, ...others] = listOf(range)
    const owner = read(primary)
    for (const other of others) {
      const replica = read(other)
      if (replica !== undefined) replicas.add(replica)
    }
    for (let slot = Number(first); slot <= Number(last); slot += 1) owners[slot] = owner
  }
  return new ClusterMap(owners, replicas)
}

/** `undefined` for a node that is to be called by a name and has none, where its address is secret. */
function hostOf([host, , , details]: readonly Reply[], asked: Address): string | undefined {
  if (typeof host !== 'string' || host === '') return asked.host
  if (host !== '?') return host
  const more = Array.isArray(details) ? (details as readonly Reply[]) : []
  const ip = more[more.indexOf('ip') + 1]
  return more.includes('ip') && typeof ip === 'string' && ip !== '' ? ip : undefined
}

function listOf(reply: Reply): readonly Reply[] {
  if (Array.isArray(reply)) return reply as readonly Reply[]
  const problem = `the answer to CLUSTER SLOTS is not understood: ${JSON.stringify(reply)}`
  throw new RedisFailure('other', false, problem)
}

/** What a node said instead of running a command. */
export interface Redirection {
  readonly ask: boolean
  readonly slot: number
  readonly to: Address
}

/** Reads `MOVED 3999 127.0.0.1:6381` and `ASK ...`; an unknown host means the node that said so. */
export function redirectionOf(failure: RedisFailure, saidBy: string): Redirection | undefined {
  const match = /^(MOVED|ASK) (\d+) (\S*):(\d+)\b/.exec(failure.message)
  if (!match) return undefined
  const [, word, slot, host, port] = match
  // It has no name to be called by; the map tells its address.
  if (host === '?') return undefined
  const to = { host: host || addressOf(saidBy).host, port: Number(port) }
  return { ask: word === 'ASK', slot: Number(slot), to }
}

export function nameOf({ host, port }: Address): string {
  return `${host}:${port}`
}

export function addressOf(name: string): Address {
  const colon = name.lastIndexOf(':')
  return { host: name.slice(0, colon), port: Number(name.slice(colon + 1)) }
}
