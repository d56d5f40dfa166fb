/** A finite state machine that models which clients believe that they hold a lock. */
export interface LeaseMachine {
  readonly clients: number
  start(): LeaseState
  /** All possible next steps. */
  steps(state: LeaseState): LeaseStep[]
  key(state: LeaseState): string
  /** The invariant that the state violates, if any. */
  flaw(state: LeaseState): LeaseFlaw | undefined
}

export type LeaseState = Buffer

export interface LeaseStep {
  readonly label: () => string
  readonly state: LeaseState
  /** Whether the step can still happen once faults have stopped. */
  readonly fair: boolean
  /** The client that is granted the lock by this step. */
  readonly granted?: number
}

export type LeaseFlaw =
  /** Two clients both believe that they hold the lock. */
  | 'overlap'
  /** A client's renewal is rejected although no newer grant replaced its lease. */
  | 'refused'
  /** A client can never acquire the lock, even after faults have stopped. */
  | 'stuck'

/** A violation found by an exhaustive search or a random walk, with the steps to reach it. */
export interface LeaseFinding {
  readonly flaw: LeaseFlaw
  readonly trace: readonly string[]
}

export interface LeaseExploration {
  readonly states: number
  readonly found: LeaseFinding | undefined
}

/** Visits every reachable state, then checks that each client can acquire from each of them. */
export function exploreLeases(machine: LeaseMachine): LeaseExploration {
  const graph = new Graph(machine)
  for (let at = 0; at < graph.states; at++) {
    const flaw = machine.flaw(graph.state(at))
    if (flaw !== undefined) return { states: graph.states, found: { flaw, trace: graph.path(at) } }
    graph.follow(at)
  }
  const stuck = graph.stuck(machine.clients)
  const found: LeaseFinding | undefined =
    stuck === undefined ? undefined : { flaw: 'stuck', trace: graph.path(stuck) }
  return { states: graph.states, found }
}

/**
 * Takes random steps, then only fault-free ones, during which every client must acquire the lock.
 */
export function walkLeases(
  machine: LeaseMachine,
  random: () => number,
  most: { readonly steps: number; readonly fair: number },
): LeaseFinding | undefined {
  const trace: string[] = []
  const waiting = new Set(Array.from({ length: machine.clients }, (_, client) => client))
  let state = machine.start()
  for (let taken = 0; taken < most.steps + most.fair; taken++) {
    const calm = taken >= most.steps
    const steps = machine.steps(state).filter(({ fair }) => fair || !calm)
    const step = steps[Math.floor(random() * steps.length)]
    if (step === undefined) return { flaw: 'stuck', trace }
    trace.push(step.label())
    state = step.state
    const flaw = machine.flaw(state)
    if (flaw !== undefined) return { flaw, trace }
    if (calm && step.granted !== undefined) waiting.delete(step.granted)
    if (waiting.size === 0) return undefined
  }
  return { flaw: 'stuck', trace }
}

class Graph {
  readonly #machine: LeaseMachine
  readonly #found = new Map<string, number>()
  readonly #keys: string[] = []
  /** The state from which each state was first reached. */
  readonly #parents: number[] = []
  /** Fair steps, from and to. */
  readonly #from: number[] = []
  readonly #to: number[] = []
  /** States with a fair step that grants the lock, by client. */
  readonly #grants: number[][] = []

  constructor(machine: LeaseMachine) {
    this.#machine = machine
    this.#add(machine.start(), -1)
  }

  get states(): number {
    return this.#keys.length
  }

  state(at: number): LeaseState {
    return Buffer.from(this.#keys[at] as string, 'latin1')
  }

  follow(at: number): void {
    for (const step of this.#machine.steps(this.state(at))) {
      const to = this.#add(step.state, at)
      if (!step.fair) continue
      this.#from.push(at)
      this.#to.push(to)
      if (step.granted !== undefined) (this.#grants[step.granted] ??= []).push(at)
    }
  }

  /** The first state from which some client cannot acquire the lock by fair steps alone. */
  stuck(clients: number): number | undefined {
    const before = this.#before()
    for (let client = 0; client < clients; client++) {
      const reaches = new Uint8Array(this.states)
      const queue = [...(this.#grants[client] ?? [])]
      for (let at = queue.pop(); at !== undefined; at = queue.pop()) {
        if (reaches[at] === 1) continue
        reaches[at] = 1
        for (
          let edge = before.first[at] as number;
          edge < (before.first[at + 1] as number);
          edge++
        ) {
          queue.push(before.edges[edge] as number)
        }
      }
      const at = reaches.indexOf(0)
      if (at !== -1) return at
    }
    return undefined
  }

  /** Fair steps, indexed by their target state. */
  #before(): { first: Uint32Array; edges: Uint32Array } {
    const first = new Uint32Array(this.states + 1)
    for (const to of this.#to) first[to + 1] = (first[to + 1] as number) + 1
    for (let at = 0; at < this.states; at++) {
      first[at + 1] = (first[at + 1] as number) + (first[at] as number)
    }
    const next = first.slice()
    const edges = new Uint32Array(this.#to.length)
    for (const [edge, to] of this.#to.entries()) {
      const slot = next[to] as number
      edges[slot] = this.#from[edge] as number
      next[to] = slot + 1
    }
    return { first, edges }
  }

  path(at: number): string[] {
    const labels: string[] = []
    for (let to = at; to > 0; to = this.#parents[to] as number) {
      const from = this.#parents[to] as number
      const leads = (step: LeaseStep) => this.#machine.key(step.state) === this.#keys[to]
      labels.unshift(this.#machine.steps(this.state(from)).find(leads)?.label() ?? '')
    }
    return labels
  }

  #add(state: LeaseState, parent: number): number {
    const key = this.#machine.key(state)
    const known = this.#found.get(key)
    if (known !== undefined) return known
    this.#found.set(key, this.#keys.length)
    this.#keys.push(key)
    this.#parents.push(parent)
    return this.#keys.length - 1
  }
}
