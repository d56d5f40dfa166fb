import type { Claim, EntryStatus, QueueEntry } from '../../../core/contract/engine.ts'
import type { ListNode } from '../../../core/util/linked-list.ts'
import type { HashNode } from '../../shared/hash-table.ts'
import type { Node } from '../voting/node.ts'
import { NodeMap } from '../voting/node-map.ts'
import type { Round } from '../voting/round.ts'

/** The number of trailing hex digits that `rotateIdentity` replaces. */
const GENERATION_DIGITS = 4

/** A rollback is assumed to reach its node no later than this after the entry has expired. */
const MAX_ROLLBACK_DELAY_MS = 60_000

/** What this process knows about one of its entries across all nodes. */
export class EntryRecord implements HashNode<EntryRecord>, ListNode<EntryRecord> {
  /** The lookup key, from `recordKey`. */
  readonly identity: string
  /** The entry as the nodes know it. After a rotation, its identity differs from the caller's. */
  entry: QueueEntry
  state: 'acquiring' | 'waiting' | 'held' | 'ended' = 'acquiring'
  /** The token reported to the caller. It changes only if a renewal asks for a larger one. */
  fence: number = 0
  /** Until when a majority has the lease. */
  deadline: number = Number.NEGATIVE_INFINITY

  /** The one node on which the entry queues. */
  queueNode: Node | undefined
  /** The last known number of waiters ahead on that node. */
  ahead: number = 0
  /** The queue node's holder is not the majority's, so the real release would go unnoticed. */
  isInWrongQueue: boolean = false
  /** Consecutive rounds in which no contender had a majority. */
  splitVotes: number = 0

  attempt: Promise<EntryStatus> | undefined
  /** The latest round of claims. Its pending requests may still be granted. */
  round: Round<EntryStatus> | undefined
  /** Nodes whose grant is kept while there is no majority yet. */
  readonly grants: NodeMap<true> = new NodeMap()
  /**
   * Rollbacks that may still be in flight, as returned by `Cleaner.release`. These nodes cannot
   * vote for the entry, because they could lose it at any moment.
   */
  readonly rollbacks: NodeMap<Promise<boolean>> = new NodeMap()
  /** Pending claims that restore the lease on nodes that lack it. */
  readonly repairs: NodeMap<Promise<EntryStatus>> = new NodeMap()

  hash = 0
  nextInBucket: EntryRecord | undefined
  list: object | undefined
  previous: EntryRecord | undefined
  next: EntryRecord | undefined
  #lastRollbackAt = Number.NEGATIVE_INFINITY
  #generation = 0
  #waitController: AbortController | undefined

  constructor(claim: Claim) {
    const { wait: _wait, ticket: _ticket, front: _front, fence: _fence, ...entry } = claim
    this.identity = recordKey(claim)
    this.entry = entry
  }

  /** Aborts when the queue node changes, or the record is ended or deleted. */
  get waitSignal(): AbortSignal {
    this.#waitController ??= new AbortController()
    return this.#waitController.signal
  }

  /** How long an unconfirmed rollback may still take effect. */
  get rollbackWindowMs(): number {
    return this.entry.ttlMs + this.entry.lockDelayMs + MAX_ROLLBACK_DELAY_MS
  }

  interruptWait(): void {
    // Without a reason, `abort` would create an error with a stack trace for every grant.
    this.#waitController?.abort('moved')
    this.#waitController = undefined
  }

  setQueueNode(node: Node | undefined): void {
    if (this.queueNode === node) return
    this.queueNode = node
    this.isInWrongQueue = false
    this.interruptWait()
  }

  /** Marks the entry as released or lost. */
  end(): void {
    this.state = 'ended'
    this.interruptWait()
  }

  /** The node stays in `rollbacks` until this one and all earlier ones are confirmed. */
  addRollback(node: Node, rollback: Promise<boolean>, now: number): void {
    this.#lastRollbackAt = now
    const earlier = this.rollbacks.get(node) ?? true
    const combined = Promise.all([earlier, rollback]).then((results) => results.every(Boolean))
    this.rollbacks.set(node, combined)
    void combined.then((isConfirmed) => {
      if (isConfirmed && this.rollbacks.get(node) === combined) this.rollbacks.delete(node)
    })
  }

  /** Drops rollbacks that are too old to arrive, so that their nodes can vote again. */
  expireRollbacks(now: number): void {
    if (now > this.#lastRollbackAt + this.rollbackWindowMs) this.rollbacks.clear()
  }

  /**
   * Starts over with a new identity on the nodes, so that a delayed rollback cannot remove a new
   * grant. `predecessor` is the record that sent the rollback.
   */
  rotateIdentity(predecessor: EntryRecord = this): void {
    this.#generation = predecessor.#generation + 1
    const prefix = this.entry.identity.slice(0, -GENERATION_DIGITS)
    const suffix = this.#generation.toString(16).padStart(GENERATION_DIGITS, '0')
    this.entry = { ...this.entry, identity: prefix + suffix.slice(-GENERATION_DIGITS) }
    this.rollbacks.clear()
    this.grants.clear()
    this.setQueueNode(undefined)
    this.state = 'acquiring'
  }
}

/** Includes the name, so that a call for another lock with this identity cannot end the record. */
export function recordKey({ identity, name }: QueueEntry): string {
  return `${name} ${identity}`
}
