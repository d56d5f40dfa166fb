import type { Lease } from 'holdfast'
import type { SimulatedClock } from 'holdfast/testing'
import type { Check, Violation } from './checks.ts'

/** The protected resource. It rejects a fencing token smaller than one that it has seen. */
interface Resource {
  readonly capacity: number
  readonly leases: Set<Held>
  fences: Set<number>
  latestFence: number
  seenFence: number
  value: number
  writes: number
  /** The number of the grant that wrote last. */
  lastGrant: number
}

/** A lease that its holder has received. */
export interface Held {
  readonly lease: Lease
  readonly by: string
  readonly permits: number
  /** Grants are numbered in the order in which their holders received them. */
  readonly grant: number
  /** Whether the lease has been observed as no longer held. */
  over: boolean
}

/** Observes all processes in true time, and records violations. */
export class Checker {
  readonly violations: Violation[] = []
  readonly counts: Record<string, number> = {}
  readonly #world: SimulatedClock
  readonly #resources = new Map<string, Resource>()
  readonly #exclusive: boolean
  #grants = 0

  constructor(world: SimulatedClock, exclusive: boolean) {
    this.#world = world
    this.#exclusive = exclusive
  }

  count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1
  }

  note(check: Check, what: string): void {
    this.violations.push({ check, atMs: Math.round(this.#world.now()), what })
  }

  /** Records that a process received a lease. */
  granted(lease: Lease, by: string, capacity: number): Held {
    const resource = this.#resource(lease.name, capacity)
    const held = { lease, by, permits: lease.permits, grant: ++this.#grants, over: false }
    this.count('granted')
    resource.leases.add(held)
    this.#fences(resource, held)
    this.checkExclusion(lease.name)
    return held
  }

  /** Checks that the leases that are believed to be held fit within the capacity. */
  checkExclusion(name: string): void {
    const resource = this.#resources.get(name)
    if (resource === undefined) return
    const now: Held[] = []
    for (const held of resource.leases) {
      if (!held.lease.held) held.over = true
      else if (held.over) this.note('exclusion', `${name}: ${held.by} holds a lease that had ended`)
      else now.push(held)
    }
    const taken = now.reduce((sum, { permits }) => sum + permits, 0)
    if (taken <= resource.capacity || !this.#exclusive) return
    this.note('exclusion', `${name}: held by ${now.map(describeLease).join(' and ')}`)
  }

  /** Whether any process believes that it holds the lock. */
  isHeld(name: string): boolean {
    const leases = this.#resources.get(name)?.leases ?? []
    return [...leases].some(({ lease }) => lease.held)
  }

  ended(held: Held): void {
    this.#resources.get(held.lease.name)?.leases.delete(held)
  }

  #fences(resource: Resource, { lease, by }: Held): void {
    const { fence, name, held } = lease
    if (resource.fences.has(fence))
      this.note('fencing tokens increase', `${name}: ${fence} twice, ${by}`)
    resource.fences.add(fence)
    // A grant that was delivered late may be older than a known one, but is then no longer held.
    const alone = lease.permits === resource.capacity
    if (alone && held && fence < resource.latestFence && this.#exclusive) {
      this.note(
        'fencing tokens increase',
        `${name}: ${by} got ${fence} after ${resource.latestFence}`,
      )
    }
    resource.latestFence = Math.max(resource.latestFence, fence)
  }

  /** Reads with a fencing token. Returns `undefined` if the token is rejected. */
  read({ lease }: Held): number | undefined {
    const resource = this.#resource(lease.name, 1)
    if (lease.fence < resource.seenFence) return undefined
    resource.seenFence = lease.fence
    return resource.value
  }

  /** Writes with a fencing token. The resource cannot know whether the lease is still held. */
  write({ lease, grant, by }: Held, value: number): void {
    const resource = this.#resource(lease.name, 1)
    if (lease.fence < resource.seenFence) {
      this.count('write refused')
      return
    }
    resource.seenFence = lease.fence
    resource.value = value
    resource.writes++
    this.count('written')
    const { name, fence } = lease
    if (resource.value !== resource.writes) {
      this.note('no stale write', `${name}: ${by} overwrote a write, fence ${fence}`)
      resource.writes = resource.value
    }
    if (grant < resource.lastGrant && lease.held && this.#exclusive) {
      this.note('no stale write', `${name}: ${by} wrote after a later grant`)
    }
    resource.lastGrant = Math.max(resource.lastGrant, grant)
  }

  #resource(name: string, capacity: number): Resource {
    const found = this.#resources.get(name)
    if (found !== undefined) return found
    const made: Resource = {
      capacity,
      leases: new Set(),
      fences: new Set(),
      latestFence: 0,
      seenFence: 0,
      value: 0,
      writes: 0,
      lastGrant: 0,
    }
    this.#resources.set(name, made)
    return made
  }
}

function describeLease({ by, lease }: Held): string {
  return `${by} (${lease.kind} ${lease.permits}, fence ${lease.fence}, ${lease.state})`
}
