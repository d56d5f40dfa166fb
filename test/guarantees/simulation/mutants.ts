import type { Engine } from 'holdfast'
import type { Check } from './checks.ts'
import type { Mutation } from './simulation.ts'

/** An engine with one deliberate bug, which one check must catch. */
export interface Mutant {
  readonly wrong: string
  readonly check: Check
  /** A scenario that exposes the bug. */
  readonly scenario: string
  readonly mutation: Mutation
}

export const MUTANTS: readonly Mutant[] = [
  {
    wrong: 'expires leases early',
    check: 'exclusion',
    scenario: 'one server, very lossy network',
    mutation: changed((inner, clock) => ({
      acquire: async (claim) => {
        const ttlMs = Math.ceil(claim.ttlMs / 4)
        return longer(await inner.acquire({ ...claim, ttlMs }), clock.now() + claim.ttlMs)
      },
      renew: async (entries) => {
        const shorter = entries.map((entry) => ({ ...entry, ttlMs: Math.ceil(entry.ttlMs / 4) }))
        const statuses = await inner.renew(shorter)
        return statuses.map((each, at) => longer(each, clock.now() + (entries[at]?.ttlMs ?? 0)))
      },
    })),
  },
  {
    wrong: 'expires leases early, on a quorum',
    check: 'exclusion',
    scenario: 'three servers, very lossy network',
    mutation: changed((inner, clock) => ({
      acquire: async (claim) => {
        const ttlMs = Math.ceil(claim.ttlMs / 4)
        return longer(await inner.acquire({ ...claim, ttlMs }), clock.now() + claim.ttlMs)
      },
    })),
  },
  {
    wrong: 'puts new waiters first',
    check: 'queue order',
    scenario: 'one server, many waiters of all kinds',
    mutation: changed((inner) => ({
      acquire: (claim) => inner.acquire({ ...claim, ticket: -++newcomers }),
    })),
  },
  {
    wrong: 'issues decreasing fencing tokens',
    check: 'fencing tokens increase',
    scenario: 'one server, no faults',
    mutation: changed((inner) => fenced(inner, (fence) => 9e15 - fence)),
  },
  {
    wrong: 'reuses fencing tokens',
    check: 'no stale write',
    scenario: 'one server, very lossy network',
    mutation: changed((inner) => fenced(inner, (fence) => fence - (fence % 10_000_000))),
  },
  {
    wrong: 'never reports a grant to a waiter',
    check: 'no waiter forgotten',
    scenario: 'one server, many waiters of all kinds',
    mutation: changed((inner) => ({
      renew: async (entries) =>
        (await inner.renew(entries)).map((status, at) =>
          status.state === 'held' && waiting.has(entries[at]?.identity ?? '')
            ? { state: 'waiting', ahead: 0, ticket: 1, lookMs: 1_000 }
            : status,
        ),
      acquire: async (claim) => {
        if (waiting.has(claim.identity)) return STILL_WAITING
        const status = await inner.acquire(claim)
        if (status.state === 'waiting') waiting.add(claim.identity)
        return status
      },
      wait: (_, signal) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener('abort', () => reject(signal.reason as Error))
        }),
    })),
  },
  {
    wrong: 'frees a lock 15 s after its release',
    check: 'served in time',
    scenario: 'one server, no faults',
    mutation: changed((inner, clock) => ({
      acquire: (claim) => inner.acquire({ ...claim, ttlMs: claim.ttlMs + LATE_MS }),
      renew: (entries) =>
        inner.renew(entries.map((entry) => ({ ...entry, ttlMs: entry.ttlMs + LATE_MS }))),
      release: async (...args) => {
        clock.setTimer(() => void inner.release(...args), LATE_MS)
        return true
      },
    })),
  },
  {
    wrong: 'never expires the lease of a dead process',
    check: 'everything converges',
    scenario: 'one server, restarts and crashes',
    mutation: changed((inner) => ({
      acquire: (claim) => inner.acquire({ ...claim, ttlMs: 1e9, grantTtlMs: 1e9 }),
      renew: (entries) => inner.renew(entries.map((entry) => ({ ...entry, ttlMs: 1e9 }))),
    })),
  },
  {
    wrong: 'leaks a timer on each release',
    check: 'nothing leaked',
    scenario: 'one server, no faults',
    mutation: changed((inner, clock) => ({
      release: (...args) => {
        clock.setTimer(() => undefined, 1e9)
        return inner.release(...args)
      },
    })),
  },
  {
    wrong: 'ignores some releases',
    check: 'nothing leaked',
    scenario: 'three servers, no faults',
    mutation: changed((inner) => ({
      release: async (entry, options) =>
        entry.identity.charCodeAt(0) % 2 === 0 ? true : await inner.release(entry, options),
      acquire: (claim) => inner.acquire({ ...claim, ttlMs: claim.ttlMs * 100 }),
      renew: (entries) =>
        inner.renew(entries.map((each) => ({ ...each, ttlMs: each.ttlMs * 100 }))),
    })),
  },
  {
    wrong: 'reports a nonexistent node list',
    check: 'no false warning',
    scenario: 'three servers, no faults',
    mutation: changed((inner) => ({
      enlist: async (entry) => {
        const reply = await inner.enlist!(entry)
        const other = { list: 'x y z', by: 'somebody', agoMs: 1 }
        return { ...reply, nodeMs: 60_000, others: [...reply.others, other] }
      },
    })),
  },
]

const LATE_MS = 15_000

/** The waiters of the mutant that never grants them the lock. */
const waiting = new Set<string>()

/** The number of callers that the queue-jumping mutant has seen. */
let newcomers = 0

const STILL_WAITING = { state: 'waiting', ahead: 0, ticket: 1, lookMs: 1_000 } as const

type Parts = Partial<Engine>

/** An engine with some of its calls replaced. */
function changed(parts: (inner: Engine, clock: Parameters<Mutation>[1]) => Parts): Mutation {
  return (inner, clock) => {
    const own = parts(inner, clock)
    return new Proxy(inner, {
      get(target, key) {
        const member: unknown = Reflect.get(own, key) ?? Reflect.get(target, key)
        return typeof member === 'function' ? member.bind(target) : member
      },
    })
  }
}

function longer<S extends { readonly state: string }>(status: S, deadline: number): S {
  return status.state === 'held' ? { ...status, deadline } : status
}

function fenced(inner: Engine, change: (fence: number) => number): Parts {
  const alter = <S extends { readonly state: string }>(status: S): S =>
    status.state === 'held'
      ? { ...status, fence: change((status as unknown as { fence: number }).fence) }
      : status
  return {
    acquire: async (claim) => alter(await inner.acquire(claim)),
    renew: async (entries) => (await inner.renew(entries)).map(alter),
    wait: async (entry, signal) => alter(await inner.wait(entry, signal)),
  }
}
