import type { LeaseFlaw, LeaseMachine, LeaseState, LeaseStep } from './leases-explore.ts'

/** `promotion` continues from a copy that is any number of writes behind, as does a snapshot. */
type PauseEvent = 'promotion' | 'empty restart' | 'switchover'

export type PauseRule =
  | 'scripts check the replication ID'
  | 'a new replication ID starts a pause'
  | 'an empty server pauses'
  | 'a long lease is replicated before the holder relies on it'
  | 'a long lease is reclaimed within the pause'
  | 'a lost lease can be reclaimed'
  | 'a reclaim yields to newer grants'
  | 'a switchover keeps an earlier pause'

export interface PauseConfig {
  /** The span of each client's leases, in ticks. */
  readonly spans: readonly number[]
  readonly events: readonly PauseEvent[]
  readonly faults: number
  /** A client without `afterFailover: 'wait'`. It may cause overlaps, but keeps its lease. */
  readonly unprotected?: number
  readonly without?: PauseRule
}

/** Longer spans are long leases. */
const PAUSE = 2
const NONE = -1

interface Data {
  holder: number
  ttl: number
  fence: number
  /** The recovery record. */
  replid: number
  pause: number
}

interface Client {
  /** The result of the last recovery check. */
  replid: number
  isPaused: boolean
  ttl: number
  /** The part of `ttl` that has been reported to the holder. */
  reliesFor: number
  fence: number
  confirmedBy: number
}

interface World {
  replid: number
  data: Data
  copy: Data
  clients: Client[]
  /** Long leases were lost, and their holders have yet to reclaim them. */
  isEmptied: boolean
  wasRefused: boolean
}

const EMPTY: Data = { holder: NONE, ttl: 0, fence: 0, replid: NONE, pause: 0 }
const NO_LEASE = { ttl: 0, reliesFor: 0, fence: 0, confirmedBy: NONE }

/** The protocol of `afterFailover: 'wait'` for one mutex. See docs/internals/redis.md. */
export class PauseMachine implements LeaseMachine {
  readonly clients: number
  readonly #config: PauseConfig

  constructor(config: PauseConfig) {
    this.#config = config
    this.clients = config.spans.length
  }

  start(): LeaseState {
    const data = { ...EMPTY, replid: 0 }
    const clients = this.#config.spans.map(() => ({ replid: 0, isPaused: false, ...NO_LEASE }))
    return encode({
      replid: 0,
      data,
      copy: { ...data },
      clients,
      isEmptied: false,
      wasRefused: false,
    })
  }

  key(state: LeaseState): string {
    return state.toString('latin1')
  }

  flaw(state: LeaseState): LeaseFlaw | undefined {
    const { clients, wasRefused } = decode(state)
    const holders = clients.filter(({ reliesFor }) => reliesFor > 0)
    if (holders.length > 1 && this.#config.unprotected === undefined) return 'overlap'
    return wasRefused ? 'refused' : undefined
  }

  steps(state: LeaseState): LeaseStep[] {
    const steps: LeaseStep[] = []
    const add = (label: string, change: (world: World) => unknown, more = {}) => {
      const world = decode(state)
      if (change(world) === false) return
      steps.push({ label: () => label, state: encode(world), fair: true, ...more })
    }
    add('tick', (world) => this.#tick(world))
    add('replicate', (world) => Object.assign(world.copy, world.data))
    for (const event of this.#config.events)
      add(event, (world) => this.#fail(world, event), { fair: false })
    for (let id = 0; id < this.clients; id++) {
      add(`${id}: recovery check`, (world) => this.#checkRecovery(world, id))
      add(`${id}: acquire`, (world) => this.#acquire(world, id))
      add(`${id}: confirm`, (world) => this.#confirm(world, id), { granted: id })
      add(`${id}: renew`, (world) => this.#renew(world, id))
      add(`${id}: release`, (world) => release(world, id))
    }
    return steps
  }

  #has(rule: PauseRule): boolean {
    return this.#config.without !== rule
  }

  #span(id: number): number {
    return this.#config.spans[id] as number
  }

  #tick(world: World): boolean {
    const isReclaimDue = world.clients.some(
      ({ reliesFor }, id) => reliesFor > PAUSE && world.copy.holder !== id,
    )
    if (world.isEmptied && isReclaimDue && this.#has('a long lease is reclaimed within the pause'))
      return false
    world.isEmptied = false
    for (const data of [world.data, world.copy]) {
      data.pause = Math.max(0, data.pause - 1)
      data.ttl = Math.max(0, data.ttl - 1)
      if (data.ttl === 0) data.holder = NONE
    }
    for (const client of world.clients) {
      client.reliesFor = Math.max(0, client.reliesFor - 1)
      client.ttl -= 1
      if (client.ttl <= 0) Object.assign(client, NO_LEASE)
    }
    return true
  }

  #fail(world: World, event: PauseEvent): boolean {
    if (world.replid === this.#config.faults) return false
    if (event === 'promotion') world.data = { ...world.copy }
    else if (event === 'empty restart')
      Object.assign(world, { data: { ...EMPTY }, isEmptied: true })
    else if (world.data.replid === world.replid) {
      world.data.replid += 1
      if (!this.#has('a switchover keeps an earlier pause')) world.data.pause = 0
    }
    world.copy = { ...world.data }
    world.replid += 1
    return true
  }

  #checkRecovery({ data, replid, clients }: World, id: number): void {
    const rule =
      data.replid === NONE ? 'an empty server pauses' : 'a new replication ID starts a pause'
    if (data.replid !== replid && this.#has(rule)) data.pause = PAUSE
    data.replid = replid
    Object.assign(clients[id] as Client, { replid, isPaused: data.pause > 0 })
  }

  #acquire(world: World, id: number): boolean {
    const client = world.clients[id] as Client
    const isStale = client.replid !== world.replid && this.#has('scripts check the replication ID')
    if ((isStale || client.isPaused) && id !== this.#config.unprotected) return false
    if (client.ttl > 0 || world.data.holder !== NONE) return false
    // Tokens come from the clock, so they also exceed those that were lost.
    client.fence = Number.MAX_SAFE_INTEGER
    this.#store(world, id)
    return true
  }

  #store({ data, clients, replid }: World, id: number): void {
    const client = clients[id] as Client
    Object.assign(client, { ttl: this.#span(id), confirmedBy: replid })
    Object.assign(data, { holder: id, ttl: client.ttl, fence: client.fence })
  }

  #confirm({ data, copy, clients, replid }: World, id: number): boolean {
    const client = clients[id] as Client
    if (client.confirmedBy !== replid) return false
    const isLong = this.#span(id) > PAUSE
    if (isLong && this.#has('a long lease is replicated before the holder relies on it'))
      Object.assign(copy, data)
    client.reliesFor = client.ttl
    return true
  }

  #renew(world: World, id: number): boolean {
    const { data, replid } = world
    const client = world.clients[id] as Client
    if (client.reliesFor === 0 || client.replid !== replid) return false
    const mayBeLost = client.confirmedBy !== replid
    const isLatest = data.fence <= client.fence || !this.#has('a reclaim yields to newer grants')
    const isHeld = data.holder === id && data.fence === client.fence
    if (isHeld || (mayBeLost && isLatest && this.#has('a lost lease can be reclaimed')))
      this.#store(world, id)
    else {
      world.wasRefused = !mayBeLost || data.fence <= client.fence
      Object.assign(client, NO_LEASE)
    }
    return true
  }
}

function release({ data, clients }: World, id: number): void {
  const client = clients[id] as Client
  if (data.holder === id && data.fence === client.fence)
    Object.assign(data, { holder: NONE, ttl: 0 })
  Object.assign(client, NO_LEASE)
}

/** Replaces tokens by their ranks, which keeps the number of states finite. */
function encode(world: World): LeaseState {
  const owners = [world.data, world.copy, ...world.clients]
  const fences = [...new Set([0, ...owners.map(({ fence }) => fence)])].sort((a, b) => a - b)
  for (const owner of owners) owner.fence = fences.indexOf(owner.fence)
  return Buffer.from(JSON.stringify(world))
}

function decode(state: LeaseState): World {
  return JSON.parse(state.toString()) as World
}
