import {
  decideGrant,
  decideRaise,
  type GrantVote,
  majorityOf,
} from '../../../src/engines/quorum/voting/tally.ts'

/**
 * A finite state model of the quorum's fencing token protocol. Clients decide with the engine's own
 * functions, and nodes follow the contract. At any time, a request can arrive late or twice, a
 * reply can be lost, a lease can expire early, and a client can pause or give up. Expiry and denial
 * need no steps of their own: a lease expires when the next request replaces it, and a denial
 * equals a lost reply.
 */
export interface Config {
  readonly clients: number
  /** How many grants each client requests, each under a new identity. */
  readonly attempts: number
  /** The initial token counter of each node. */
  readonly counters: readonly number[]
  /** The fencing token that each client proposes, or 0 for none. */
  readonly proposals: readonly number[]
  readonly variant: Variant
  /** How many times a node can lose its data. */
  readonly wipes?: number
  /**
   * How often a request can be resent after a lost reply, a holder can reacquire a node, or a
   * client can release a node and retry. Without this bound, tokens would grow without limit.
   */
  readonly repeats?: number
  /** Whether an attempt's requests can still arrive after its client has started the next. */
  readonly late?: boolean
}

/**
 * `holdfast` is the real protocol. The others are known to be incorrect: the largest token is
 * reported without being stored, or is stored without checking the holder, or a node that lost its
 * counter restarts from 1.
 */
export type Variant = 'holdfast' | 'no second phase' | 'unconditional' | 'counted from 1'

/** The violations that must never occur. */
export type Flaw = 'duplicate fence' | 'smaller than an earlier one' | 'stale and larger'

/**
 * Per node: its holder, that holder's token and its counter. Per client: its attempt, phase, token
 * and votes. Per identity: the nodes with a pending acquire or raise, the token it raises to and
 * the one it reported. Finally: the repeats and wipes used, and the largest token so far.
 */
export type State = Buffer

export interface Step {
  readonly label: string
  readonly state: State
  readonly flaw?: Flaw
}

const ACQUIRING = 0
const RAISING = 1
const HOLDING = 2

/** The protocol with all of its possible transitions. */
export class Machine {
  readonly config: Config
  readonly #nodes: number
  readonly #ids: number
  readonly #clientsAt: number
  readonly #clientSize: number
  readonly #idsAt: number
  readonly #size: number

  constructor(config: Config) {
    this.config = config
    this.#nodes = config.counters.length
    this.#ids = config.clients * config.attempts
    this.#clientsAt = 3 * this.#nodes
    this.#clientSize = 3 + this.#nodes
    this.#idsAt = this.#clientsAt + this.#clientSize * config.clients
    this.#size = this.#idsAt + 4 * this.#ids + 3
  }

  start(): State {
    const state = Buffer.alloc(this.#size)
    this.config.counters.forEach((counter, node) => {
      state[3 * node + 2] = counter
    })
    state[this.#size - 1] = Math.max(...this.config.counters)
    for (let client = 0; client < this.config.clients; client++) {
      state[this.#idAt(1 + client * this.config.attempts)] = this.#allNodes
    }
    return state
  }

  /** All possible next steps. */
  steps(state: State): Step[] {
    const steps: Step[] = []
    for (let client = 0; client < this.config.clients; client++) this.#moves(state, client, steps)
    for (let id = 1; id <= this.#ids; id++) this.#arrivals(state, id, steps)
    if (at(state, this.#size - 2) < (this.config.wipes ?? 0)) {
      for (let node = 0; node < this.#nodes; node++) {
        const next = Buffer.from(state)
        next.fill(0, 3 * node, 3 * node + 3)
        add(next, this.#size - 2)
        steps.push({ label: `node ${node} loses everything`, state: next })
      }
    }
    return steps
  }

  get #allNodes(): number {
    return (1 << this.#nodes) - 1
  }

  /** The decisions that a client can make from what it knows. */
  #moves(state: State, client: number, steps: Step[]): void {
    const own = this.#clientsAt + client * this.#clientSize
    const attempt = at(state, own)
    const phase = at(state, own + 1)
    const id = 1 + client * this.config.attempts + attempt
    if (phase === ACQUIRING) this.#count(state, own, client, id, steps)
    if (phase === RAISING) this.#confirm(state, own, client, id, steps)
    if (phase === ACQUIRING) this.#releaseAndRetry(state, own, id, steps)
    if (phase === HOLDING) this.#renew(state, id, steps)
    if (attempt + 1 < this.config.attempts) {
      const next = Buffer.from(state)
      next.fill(0, own, own + this.#clientSize)
      next[own] = attempt + 1
      this.#forget(next, id)
      if (this.config.late === false) next.fill(0, this.#idAt(id), this.#idAt(id) + 3)
      next[this.#idAt(id + 1)] = this.#allNodes
      steps.push({ label: `client ${client} ends attempt ${attempt}`, state: next })
    }
  }

  /** A client without a majority releases a node, and retries under the same identity. */
  #releaseAndRetry(state: State, own: number, id: number, steps: Step[]): void {
    if (at(state, this.#size - 3) >= (this.config.repeats ?? 0)) return
    for (let node = 0; node < this.#nodes; node++) {
      const asked = (at(state, this.#idAt(id)) & (1 << node)) !== 0
      if (asked) continue
      const next = Buffer.from(state)
      if (state[3 * node] === id) next[3 * node] = next[3 * node + 1] = 0
      next[own + 3 + node] = 0
      next[this.#idAt(id)] = at(next, this.#idAt(id)) | (1 << node)
      add(next, this.#size - 3)
      steps.push({ label: `${id} releases ${node} and retries`, state: next })
    }
  }

  /** A renewal raises each node that still has the lease to the reported token. */
  #renew(state: State, id: number, steps: Step[]): void {
    const fence = at(state, this.#idAt(id) + 3)
    for (let node = 0; node < this.#nodes; node++) {
      const ours = state[3 * node] === id
      if (!ours && this.config.variant !== 'unconditional') continue
      if (at(state, 3 * node + (ours ? 1 : 2)) >= fence) continue
      const next = Buffer.from(state)
      if (ours) next[3 * node + 1] = fence
      next[3 * node + 2] = Math.max(at(state, 3 * node + 2), fence)
      steps.push({ label: `${id} renews ${fence} on ${node}`, state: next })
    }
  }

  #count(state: State, own: number, client: number, id: number, steps: Step[]): void {
    const votes = this.#votes(state, own)
    const decision = decideGrant(votes)
    if (decision.step !== 'report' && decision.step !== 'raise') return
    const { fence } = decision
    if (decision.step === 'report' || this.config.variant === 'no second phase') {
      steps.push(this.#report(state, own, client, id, fence))
      return
    }
    const next = Buffer.from(state)
    next[own + 1] = RAISING
    next[own + 2] = fence
    let asked = 0
    votes.forEach((vote, node) => {
      if (vote !== 'pending') asked |= 1 << node
      next[own + 3 + node] = 0
    })
    next[this.#idAt(id) + 1] = asked
    next[this.#idAt(id) + 2] = fence
    steps.push({ label: `client ${client} raises to ${fence}`, state: next })
  }

  #confirm(state: State, own: number, client: number, id: number, steps: Step[]): void {
    const fence = at(state, own + 2)
    if (decideRaise(this.#votes(state, own), fence) !== 'confirmed') return
    steps.push(this.#report(state, own, client, id, fence))
  }

  #report(state: State, own: number, client: number, id: number, fence: number): Step {
    const flaw = this.#flaw(state, id, fence)
    const next = Buffer.from(state)
    next.fill(0, own + 2, own + this.#clientSize)
    next[own + 1] = HOLDING
    next[this.#idAt(id) + 3] = fence
    const label = `client ${client} reports ${fence}`
    return flaw === undefined ? { label, state: next } : { label, state: next, flaw }
  }

  /** The flaw that reporting this token now would cause, if any. */
  #flaw(state: State, id: number, fence: number): Flaw | undefined {
    const holds = this.#holds(state, id, fence)
    for (let other = 1; other <= this.#ids; other++) {
      const reported = at(state, this.#idAt(other) + 3)
      if (other === id || reported === 0) continue
      if (reported === fence) return 'duplicate fence'
      if (holds && reported > fence) return 'smaller than an earlier one'
      if (reported < fence && this.#holds(state, other, reported)) return 'stale and larger'
    }
    return undefined
  }

  /** Whether an identity holds a majority of the nodes under the token that it reports. */
  #holds(state: State, id: number, fence: number): boolean {
    let count = 0
    for (let node = 0; node < this.#nodes; node++) {
      if (state[3 * node] === id && state[3 * node + 1] === fence) count++
    }
    return count >= majorityOf(this.#nodes)
  }

  /** Requests that a node grants, each with its reply delivered or lost. */
  #arrivals(state: State, id: number, steps: Step[]): void {
    const client = Math.floor((id - 1) / this.config.attempts)
    const own = this.#clientsAt + client * this.#clientSize
    const current = 1 + client * this.config.attempts + at(state, own) === id
    const phase = current ? at(state, own + 1) : undefined
    for (let node = 0; node < this.#nodes; node++) {
      this.#asked(state, { id, client, node, own, phase }, steps)
      this.#raised(state, { id, client, node, own, phase }, steps)
    }
  }

  #asked(state: State, { id, client, node, own, phase }: Arrival, steps: Step[]): void {
    const mask = this.#idAt(id)
    const repeats = at(state, this.#size - 3) < (this.config.repeats ?? 0)
    const asked = (at(state, mask) & (1 << node)) !== 0
    if (asked || (repeats && phase === HOLDING && state[3 * node] !== id)) {
      const next = Buffer.from(state)
      const least = phase === HOLDING ? at(state, mask + 3) : 0
      const fence = this.#acquire(
        next,
        node,
        id,
        Math.max(least, this.config.proposals[client] ?? 0),
      )
      if (phase === undefined) this.#forget(next, id)
      if (asked && repeats) {
        const again = Buffer.from(next)
        add(again, this.#size - 3)
        steps.push({ label: `${node} grants ${id} ${fence}, and is asked again`, state: again })
      }
      if (asked) next[mask] = at(next, mask) & ~(1 << node)
      else add(next, this.#size - 3)
      const lostReply = phase === ACQUIRING ? ', but the reply is lost' : ''
      steps.push({ label: `${node} grants ${id} ${fence}${lostReply}`, state: next })
      if (phase !== ACQUIRING) return
      const replied = Buffer.from(next)
      replied[own + 3 + node] = fence
      steps.push({ label: `${node} grants ${id} ${fence}`, state: replied })
    }
  }

  #raised(state: State, { id, node, own, phase }: Arrival, steps: Step[]): void {
    const mask = this.#idAt(id) + 1
    if ((at(state, mask) & (1 << node)) === 0) return
    const ours = state[3 * node] === id
    if (!ours && this.config.variant !== 'unconditional') return
    const next = Buffer.from(state)
    const raised = at(state, mask + 1)
    next[3 * node + 2] = Math.max(at(state, 3 * node + 2), raised)
    if (ours) next[3 * node + 1] = Math.max(at(state, 3 * node + 1), raised)
    next[mask] = at(state, mask) & ~(1 << node)
    const lostReply = phase === RAISING ? ', but the reply is lost' : ''
    steps.push({ label: `${id} raises ${node} to ${raised}${lostReply}`, state: next })
    if (phase !== RAISING) return
    const replied = Buffer.from(next)
    replied[own + 3 + node] = ours ? at(next, 3 * node + 1) : raised
    steps.push({ label: `${id} raises ${node} to ${raised}`, state: replied })
  }

  /** A finished attempt holds nothing, whatever the nodes still store for it. */
  #forget(state: State, id: number): void {
    for (let node = 0; node < this.#nodes; node++) {
      if (state[3 * node] === id) state[3 * node] = state[3 * node + 1] = 0
    }
  }

  /** A node grants a free or expired lock, with a token above all that it knows. */
  #acquire(state: State, node: number, id: number, least: number): number {
    if (state[3 * node] === id) return at(state, 3 * node + 1)
    const counter = at(state, 3 * node + 2)
    const top = at(state, this.#size - 1)
    // A lost counter restarts from the clock, which no counter is ahead of.
    const lost = counter === 0 && this.config.variant !== 'counted from 1'
    const fence = Math.max((lost ? top : counter) + 1, least)
    state[3 * node] = id
    state[3 * node + 1] = state[3 * node + 2] = fence
    state[this.#size - 1] = Math.max(top, fence)
    return fence
  }

  #votes(state: State, own: number): GrantVote[] {
    const votes: GrantVote[] = []
    for (let node = 0; node < this.#nodes; node++) {
      votes.push(at(state, own + 3 + node) || 'pending')
    }
    return votes
  }

  /**
   * Returns the same key for equivalent states, which differ only in node numbering or by a
   * constant added to all tokens.
   */
  key(state: State): string {
    const { clients, attempts, proposals } = this.config
    const base = proposals.some((each) => each > 0) ? 0 : this.#lowest(state) - 1
    const shift = (fence: number) => Math.max(0, fence - base)
    const columns: string[] = []
    for (let node = 0; node < this.#nodes; node++) {
      const column = [at(state, 3 * node), shift(at(state, 3 * node + 1))]
      column.push(shift(at(state, 3 * node + 2)))
      for (let client = 0; client < clients; client++) {
        column.push(shift(at(state, this.#clientsAt + client * this.#clientSize + 3 + node)))
      }
      for (let id = 1; id <= this.#ids; id++) {
        const asks = (at(state, this.#idAt(id)) >> node) & 1
        column.push(asks + 2 * ((at(state, this.#idAt(id) + 1) >> node) & 1))
      }
      columns.push(String.fromCharCode(...column))
    }
    const rest = [at(state, this.#size - 3), at(state, this.#size - 2)]
    if (this.config.wipes !== undefined) rest.push(shift(at(state, this.#size - 1)))
    for (let client = 0; client < clients; client++) {
      const own = this.#clientsAt + client * this.#clientSize
      rest.push(at(state, own), at(state, own + 1), shift(at(state, own + 2)))
      for (let attempt = 0; attempt < attempts; attempt++) {
        const idAt = this.#idAt(1 + client * attempts + attempt)
        rest.push(at(state, idAt + 1) === 0 ? 0 : shift(at(state, idAt + 2)))
        rest.push(shift(at(state, idAt + 3)))
      }
    }
    return columns.sort().join('') + String.fromCharCode(...rest)
  }

  /** A lower bound for every token that is issued or reported from now on. */
  #lowest(state: State): number {
    let lowest = 255
    for (let node = 0; node < this.#nodes; node++) {
      const counter = at(state, 3 * node + 2)
      if (counter === 0) return 1
      lowest = Math.min(lowest, counter)
      for (let client = 0; client < this.config.clients; client++) {
        const vote = at(state, this.#clientsAt + client * this.#clientSize + 3 + node)
        if (vote > 0) lowest = Math.min(lowest, vote)
      }
    }
    for (let id = 1; id <= this.#ids; id++) {
      const raised = at(state, this.#idAt(id) + 1) === 0 ? 0 : at(state, this.#idAt(id) + 2)
      if (raised > 0) lowest = Math.min(lowest, raised)
    }
    for (let client = 0; client < this.config.clients; client++) {
      const own = this.#clientsAt + client * this.#clientSize
      const id = 1 + client * this.config.attempts + at(state, own)
      for (const fence of [at(state, own + 2), at(state, this.#idAt(id) + 3)]) {
        if (fence > 0) lowest = Math.min(lowest, fence)
      }
    }
    return lowest
  }

  #idAt(id: number): number {
    return this.#idsAt + 4 * (id - 1)
  }
}

/** A request that reaches a node. `phase` is set if its client is still on that attempt. */
interface Arrival {
  readonly id: number
  readonly client: number
  readonly node: number
  readonly own: number
  readonly phase: number | undefined
}

function at(state: State, index: number): number {
  return state[index] as number
}

function add(state: State, index: number): void {
  state[index] = at(state, index) + 1
}
