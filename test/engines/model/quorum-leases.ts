import {
  decideGrant,
  type GrantVote,
  majorityOf,
} from '../../../src/engines/quorum/voting/tally.ts'
import type { LeaseFlaw, LeaseMachine, LeaseState, LeaseStep } from './leases-explore.ts'

/**
 * A finite state model of quorum leases: which clients believe that they hold the lock, and whether
 * every client can still acquire it. `quorum-protocol.ts` models fencing tokens. Time is abstract:
 * a client counts a node from its reply until it assumes that the lease there has expired, and the
 * node expires the lease only after that. Requests can be delayed indefinitely.
 */
export interface LeaseConfig {
  readonly clients: number
  readonly nodes: number
  /** How many identities of each client can be in use at the same time. */
  readonly identities: number
  /** How many faults can occur: a lost request or reply, or a client that crashes or is slow. */
  readonly faults: number
  /** How many nodes can lose their data. */
  readonly wipes?: number
  readonly variant: LeaseVariant
}

/** `holdfast` is the real protocol. The others are known to be incorrect. */
export type LeaseVariant =
  | 'holdfast'
  | 'the loser keeps its nodes'
  | 'a retry overtakes its release'
  | 'a renewal counts a node being released'
  | 'a minority renews'
  | 'only responding nodes are counted'

const IDLE = 0
const ACQUIRING = 1
const HOLDING = 2

const OPEN = 0
/** For a holder, this means that it counts the node towards its majority. */
const GRANTED = 1
const REFUSED = 2
const SILENT = 3

/** An acquire is in flight. */
const ACQUIRE = 1
/** A release is due. It is sent once no acquire is in flight, and retried until it succeeds. */
const RELEASE = 2
/** A duplicate of an acknowledged release may still be in flight. */
const STRAY = 4

/** Cached index ranges, which the search uses constantly. */
const RANGES = Array.from({ length: 10 }, (_, length) => [...Array(length).keys()])

/**
 * The state has one byte per field: the holder on each node, the faults and wipes used, and then
 * the state of each client.
 */
export class QuorumLeases implements LeaseMachine {
  readonly config: LeaseConfig
  readonly #majority: number
  readonly #clientsAt: number
  readonly #clientSize: number

  constructor(config: LeaseConfig) {
    this.config = config
    this.#majority = majorityOf(config.nodes)
    this.#clientsAt = config.nodes + 2
    this.#clientSize = 2 + config.nodes * (1 + config.identities)
  }

  start(): LeaseState {
    return Buffer.alloc(this.#clientsAt + this.#clientSize * this.config.clients)
  }

  get clients(): number {
    return this.config.clients
  }

  /** Overlaps are not checked if nodes can lose their data, because they are then possible. */
  flaw(state: LeaseState): LeaseFlaw | undefined {
    if (this.config.wipes !== undefined) return undefined
    const holders = this.#all(this.clients).filter(
      (client) => this.#phase(state, client) === HOLDING,
    )
    return holders.length > 1 ? 'overlap' : undefined
  }

  steps(state: LeaseState): LeaseStep[] {
    const steps: LeaseStep[] = []
    for (const client of this.#all(this.config.clients)) {
      this.#decides(state, client, steps)
      for (const node of this.#all(this.config.nodes)) {
        this.#runsOut(state, client, node, steps)
        if (this.#phase(state, client) === HOLDING) this.#renews(state, client, node, steps)
        for (const own of this.#all(this.config.identities)) {
          this.#arrives(state, { client, node, own }, steps)
        }
      }
    }
    this.#wipes(state, steps)
    return steps
  }

  key(state: LeaseState): string {
    return state.toString('latin1')
  }

  #decides(state: LeaseState, client: number, steps: LeaseStep[]): void {
    const phase = this.#phase(state, client)
    if (phase === IDLE) this.#starts(state, client, () => `client ${client} starts`, steps)
    if (phase === HOLDING) {
      const next = this.#copy(state)
      this.#leave(next, client)
      steps.push({ label: () => `client ${client} releases`, state: next, fair: true })
    }
    if (phase === ACQUIRING) this.#counts(state, client, steps)
    if (phase !== IDLE) {
      this.#fault(
        state,
        steps,
        () => `client ${client} crashes`,
        (next) => {
          next[this.#at(client)] = IDLE
          for (const node of this.#all(this.config.nodes)) {
            next[this.#voteAt(client, node)] = OPEN
            for (const own of this.#all(this.config.identities)) {
              this.#clear(next, { client, node, own }, RELEASE)
            }
          }
        },
      )
    }
  }

  /** Starts with an identity that nothing refers to any more, which models a random one. */
  #starts(state: LeaseState, client: number, label: () => string, steps: LeaseStep[]): void {
    const own = this.#all(this.config.identities).find((each) =>
      this.#all(this.config.nodes).every(
        (node) =>
          state[node] !== this.#idOf(client, each) &&
          state[this.#cellAt({ client, node, own: each })] === 0,
      ),
    )
    if (own === undefined) return
    const next = this.#copy(state)
    next[this.#at(client)] = ACQUIRING
    next[this.#at(client) + 1] = own
    for (const node of this.#all(this.config.nodes)) {
      next[this.#voteAt(client, node)] = OPEN
      this.#set(next, { client, node, own }, ACQUIRE)
    }
    steps.push({ label, state: next, fair: true })
  }

  #counts(state: LeaseState, client: number, steps: LeaseStep[]): void {
    const votes = this.#votes(state, client)
    const replies = votes.filter((vote) => vote !== SILENT)
    const lenient = this.config.variant === 'only responding nodes are counted'
    const all = votes.map(asGrant)
    const { step } = decideGrant(lenient && replies.length > 0 ? replies.map(asGrant) : all)
    if (step === 'report') {
      const next = this.#copy(state)
      next[this.#at(client)] = HOLDING
      for (const [node, vote] of votes.entries()) {
        next[this.#voteAt(client, node)] = vote === GRANTED ? GRANTED : OPEN
      }
      steps.push({
        label: () => `client ${client} holds`,
        state: next,
        fair: true,
        granted: client,
      })
    }
    if (step === 'denied') this.#losesVote(state, client, votes, steps)
  }

  /** Releases every grant except that of the first node that replied, then retries. */
  #losesVote(
    state: LeaseState,
    client: number,
    votes: readonly number[],
    steps: LeaseStep[],
  ): void {
    const own = this.#own(state, client)
    const lead = votes.findIndex((vote) => vote === GRANTED || vote === REFUSED)
    const keeps = (node: number) =>
      votes[node] === GRANTED &&
      (node === lead || this.config.variant === 'the loser keeps its nodes')
    const back = this.#copy(state)
    for (const [node, vote] of votes.entries()) {
      const cell = { client, node, own }
      if (keeps(node)) continue
      if (vote !== REFUSED || this.#has(state, cell, ACQUIRE)) this.#set(back, cell, RELEASE)
      back[this.#voteAt(client, node)] = SILENT
    }
    // A separate step from the next round, so that releases can complete in between.
    const waiting = votes.every((vote, node) => keeps(node) || vote === SILENT)
    if (!waiting) {
      steps.push({ label: () => `client ${client} loses the vote`, state: back, fair: true })
      return
    }
    this.#again(state, { client, own, keeps }, steps)
    if (this.config.variant === 'the loser keeps its nodes') return
    const afresh = this.#copy(back)
    for (const node of votes.keys())
      if (keeps(node)) this.#set(afresh, { client, node, own }, RELEASE)
    this.#starts(afresh, client, () => `client ${client} starts afresh`, steps)
  }

  #again(
    state: LeaseState,
    { client, own, keeps }: { client: number; own: number; keeps: (node: number) => boolean },
    steps: LeaseStep[],
  ): void {
    const next = this.#copy(state)
    let asked = 0
    for (const node of this.#all(this.config.nodes)) {
      const cell = { client, node, own }
      const dirty = next[this.#cellAt(cell)] !== 0
      if (dirty && this.config.variant !== 'a retry overtakes its release') continue
      if (!keeps(node) || this.config.variant !== 'the loser keeps its nodes') {
        next[this.#voteAt(client, node)] = OPEN
        this.#set(next, cell, ACQUIRE)
        asked++
      }
    }
    if (asked > 0) steps.push({ label: () => `client ${client} retries`, state: next, fair: true })
  }

  /** A lease expires for the client before it expires on the node. */
  #runsOut(state: LeaseState, client: number, node: number, steps: LeaseStep[]): void {
    const at = this.#voteAt(client, node)
    const phase = this.#phase(state, client)
    const own = this.#own(state, client)
    if (phase === ACQUIRING && state[at] === OPEN) {
      const next = this.#copy(state)
      next[at] = SILENT
      const label = () => `client ${client} stops waiting for ${node}`
      if (this.#has(state, { client, node, own }, ACQUIRE)) {
        this.#fault(state, steps, label, (late) => {
          late[at] = SILENT
        })
      } else steps.push({ label, state: next, fair: true })
    }
    if (phase !== IDLE && state[at] === GRANTED) {
      this.#fault(
        state,
        steps,
        () => `client ${client} stops counting ${node}`,
        (next) => {
          next[at] = phase === ACQUIRING ? SILENT : OPEN
          if (phase === HOLDING && !this.#stillHolds(next, client)) this.#leave(next, client)
        },
      )
    }
    const holder = state[node] as number
    if (holder !== 0 && this.#clientOf(holder) === client) {
      const current = phase !== IDLE && holder === this.#idOf(client, own)
      if (current && state[at] === GRANTED) return
      const next = this.#copy(state)
      next[node] = 0
      // A live client keeps renewing its leases.
      steps.push({ label: () => `${node} frees ${holder}`, state: next, fair: !current })
    }
  }

  #stillHolds(state: LeaseState, client: number): boolean {
    const counted = this.#votes(state, client).filter((vote) => vote === GRANTED).length
    return counted >= (this.config.variant === 'a minority renews' ? 1 : this.#majority)
  }

  /** A successful renewal, or the acquire that follows on a node that lost the lease. */
  #renews(state: LeaseState, client: number, node: number, steps: LeaseStep[]): void {
    const own = this.#own(state, client)
    if (state[node] === this.#idOf(client, own)) {
      const counts = this.config.variant === 'a renewal counts a node being released'
      if (state[this.#voteAt(client, node)] === GRANTED) return
      if (!counts && this.#has(state, { client, node, own }, RELEASE | STRAY)) return
      const next = this.#copy(state)
      next[this.#voteAt(client, node)] = GRANTED
      steps.push({ label: () => `client ${client} renews on ${node}`, state: next, fair: true })
    } else if (state[this.#cellAt({ client, node, own })] === 0) {
      const next = this.#copy(state)
      this.#set(next, { client, node, own }, ACQUIRE)
      steps.push({ label: () => `client ${client} takes ${node} again`, state: next, fair: true })
    }
  }

  #arrives(state: LeaseState, cell: Cell, steps: LeaseStep[]): void {
    if (this.#has(state, cell, ACQUIRE)) this.#receivesAcquire(state, cell, steps)
    else if (this.#has(state, cell, RELEASE)) this.#receivesRelease(state, cell, steps)
    if (this.#has(state, cell, STRAY)) {
      const next = this.#copy(state)
      this.#clear(next, cell, STRAY)
      this.#free(next, cell)
      steps.push({ label: () => `a stray release of ${name(cell)}`, state: next, fair: true })
    }
  }

  #receivesAcquire(state: LeaseState, cell: Cell, steps: LeaseStep[]): void {
    const { client, node, own } = cell
    const id = this.#idOf(client, own)
    const next = this.#copy(state)
    this.#clear(next, cell, ACQUIRE)
    const granted = state[node] === 0 || state[node] === id
    if (granted) next[node] = id
    const waits =
      this.#phase(state, client) === ACQUIRING &&
      this.#own(state, client) === own &&
      state[this.#voteAt(client, node)] === OPEN
    const label = () => `${name(cell)} is ${granted ? 'granted' : 'refused'}`
    if (waits) {
      const replied = this.#copy(next)
      replied[this.#voteAt(client, node)] = granted ? GRANTED : REFUSED
      steps.push({ label, state: replied, fair: true })
      this.#spend(state, steps, () => `${label()}, but the reply is lost`, next)
    } else steps.push({ label: () => `${label()} too late`, state: next, fair: true })
    this.#fault(
      state,
      steps,
      () => `${name(cell)} is lost in transit`,
      (lost) => this.#clear(lost, cell, ACQUIRE),
    )
  }

  #receivesRelease(state: LeaseState, cell: Cell, steps: LeaseStep[]): void {
    const next = this.#copy(state)
    this.#free(next, cell)
    this.#spend(
      state,
      steps,
      () => `${name(cell)} is released, but the reply is lost`,
      this.#copy(next),
    )
    this.#clear(next, cell, RELEASE)
    steps.push({ label: () => `${name(cell)} is released`, state: next, fair: true })
    const stray = this.#copy(next)
    this.#set(stray, cell, STRAY)
    this.#spend(
      state,
      steps,
      () => `${name(cell)} is released, and a duplicate is in flight`,
      stray,
    )
  }

  #wipes(state: LeaseState, steps: LeaseStep[]): void {
    const used = this.config.nodes + 1
    if ((state[used] as number) >= (this.config.wipes ?? 0)) return
    for (const node of this.#all(this.config.nodes)) {
      if (state[node] === 0) continue
      const next = this.#copy(state)
      next[node] = 0
      next[used] = (state[used] as number) + 1
      steps.push({ label: () => `${node} loses everything`, state: next, fair: false })
    }
  }

  #fault(
    state: LeaseState,
    steps: LeaseStep[],
    label: () => string,
    change: (next: LeaseState) => void,
  ): void {
    const next = this.#copy(state)
    change(next)
    this.#spend(state, steps, label, next)
  }

  #spend(state: LeaseState, steps: LeaseStep[], label: () => string, next: LeaseState): void {
    const used = state[this.config.nodes] as number
    if (used >= this.config.faults) return
    next[this.config.nodes] = used + 1
    steps.push({ label, state: next, fair: false })
  }

  /** Releases the lock on every node, whatever each node replied. */
  #leave(state: LeaseState, client: number): void {
    const own = this.#own(state, client)
    state[this.#at(client)] = IDLE
    for (const node of this.#all(this.config.nodes)) {
      state[this.#voteAt(client, node)] = OPEN
      this.#set(state, { client, node, own }, RELEASE)
    }
  }

  #free(state: LeaseState, { client, node, own }: Cell): void {
    if (state[node] === this.#idOf(client, own)) state[node] = 0
  }

  #votes(state: LeaseState, client: number): number[] {
    return this.#all(this.config.nodes).map((node) => state[this.#voteAt(client, node)] as number)
  }

  #phase(state: LeaseState, client: number): number {
    return state[this.#at(client)] as number
  }

  #own(state: LeaseState, client: number): number {
    return state[this.#at(client) + 1] as number
  }

  #at(client: number): number {
    return this.#clientsAt + client * this.#clientSize
  }

  #voteAt(client: number, node: number): number {
    return this.#at(client) + 2 + node
  }

  #cellAt({ client, node, own }: Cell): number {
    return this.#at(client) + 2 + this.config.nodes * (1 + own) + node
  }

  #idOf(client: number, own: number): number {
    return 1 + client * this.config.identities + own
  }

  #clientOf(id: number): number {
    return Math.floor((id - 1) / this.config.identities)
  }

  #has(state: LeaseState, cell: Cell, bit: number): boolean {
    return ((state[this.#cellAt(cell)] as number) & bit) !== 0
  }

  #set(state: LeaseState, cell: Cell, bit: number): void {
    state[this.#cellAt(cell)] = (state[this.#cellAt(cell)] as number) | bit
  }

  #clear(state: LeaseState, cell: Cell, bit: number): void {
    state[this.#cellAt(cell)] = (state[this.#cellAt(cell)] as number) & ~bit
  }

  #copy(state: LeaseState): LeaseState {
    return Buffer.from(state)
  }

  #all(count: number): readonly number[] {
    return RANGES[count] as readonly number[]
  }
}

/** The messages in flight between one identity of a client and one node. */
interface Cell {
  readonly client: number
  readonly node: number
  readonly own: number
}

function name({ client, node, own }: Cell): string {
  return `client ${client} (${own}) on ${node}`
}

function asGrant(vote: number): GrantVote {
  if (vote === OPEN) return 'pending'
  return vote === GRANTED ? 1 : 'no'
}
