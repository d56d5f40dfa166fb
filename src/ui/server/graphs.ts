import { groupBy } from '../../core/util/graph.ts'
import type { Graph, Wait } from '../protocol/views.ts'
import { deadlockSteps, hasBlockedWaiters, type Lock, type Snapshot } from './snapshot.ts'

/** Larger drawings are unreadable, and their layout would block the browser. */
const MAX_LOCKS = 16

/** Splits the locks of a snapshot into drawings of who blocks whom. */
export class Graphs {
  readonly #snapshot: Snapshot
  /** Each wait, under the locks at both of its ends. */
  readonly #links: Map<string, [from: string, to: string][]>

  constructor(snapshot: Snapshot) {
    this.#snapshot = snapshot
    const links = [...snapshot.locks].flatMap(([to, { waiters }]) =>
      waiters.flatMap(({ holds }) => holds.map((from): [string, string] => [from, to])),
    )
    this.#links = groupBy(links, (link) => link)
  }

  /** The most urgent lock of each connected group. */
  starts(): string[] {
    const seen = new Set<string>()
    return [...this.#snapshot.locks.keys()].filter((name) => {
      if (seen.has(name) || !this.has(name)) return false
      for (const connected of this.#connected(name)) seen.add(connected)
      return true
    })
  }

  has(name: string): boolean {
    const lock = this.#snapshot.locks.get(name)
    return lock !== undefined && (this.#links.has(name) || hasBlockedWaiters(lock.summary))
  }

  around(name: string): Graph {
    const connected = this.#connected(name)
    const drawn = connected.slice(0, MAX_LOCKS).sort()
    const locks = drawn.flatMap((each) => this.#snapshot.locks.get(each) ?? [])
    return {
      locks: locks.map(({ summary }) => summary),
      waits: locks.flatMap((lock) => this.#waitsFor(lock, drawn)),
      omitted: connected.length - drawn.length,
    }
  }

  /** First the locks that `start` waits for, which lead to the cause; then the rest by distance. */
  #connected(start: string): string[] {
    const found = new Set([start])
    for (const name of found) for (const [, to] of this.#links.get(name) ?? []) found.add(to)
    for (const name of found) {
      for (const [from, to] of this.#links.get(name) ?? []) found.add(from).add(to)
    }
    return [...found]
  }

  #waitsFor({ summary, waiters }: Lock, drawn: readonly string[]): Wait[] {
    const to = summary.name
    const steps = deadlockSteps(this.#snapshot).filter(({ waitsFor }) => waitsFor === to)
    const bySource = groupBy(waiters, ({ holds }): (string | undefined)[] => {
      const sources = holds.filter((name) => drawn.includes(name))
      return sources.length > 0 ? sources : [undefined]
    })
    const unlisted = summary.waiting - waiters.length
    return [...bySource].map(([from, group]) => ({
      from,
      to,
      count: group.length + (from === undefined ? unlisted : 0),
      first: group[0],
      isDeadlocked: from !== undefined && steps.some(({ holds }) => holds.includes(from)),
    }))
  }
}
