import type { Clock } from '../../../core/contract/clock.ts'
import { startTimeout } from '../../../core/timing/timeout.ts'
import type { Node } from './node.ts'

/** The state of one node's request. `late` means that it timed out. */
export type NodeReply<T> =
  | { readonly state: 'ok'; readonly value: T }
  | { readonly state: 'failed'; readonly error: unknown }
  | { readonly state: 'late' | 'pending' }

export interface RoundOptions {
  readonly clock: Clock
  readonly nodeTimeoutMs: number
}

/** One request, sent to several nodes in parallel. */
export interface Round<T, D = unknown> {
  /** In node order. The requests keep running after the decision. */
  readonly requests: readonly Promise<T>[]
  readonly isPending: (index: number) => boolean
  readonly decision: Promise<D>
}

/** Returned by `decide` if the pending replies would be useful but are not required. */
export const WAIT_BRIEFLY: unique symbol = Symbol('wait briefly')

/** The share of `nodeTimeoutMs` spent waiting for optional replies and unresponsive nodes. */
const BRIEF_WAIT_SHARE = 0.1

const PENDING = { state: 'pending' } as const
const LATE = { state: 'late' } as const

/**
 * Sends a request to each node, and calls `decide` after every reply until it returns a decision or
 * throws. It must do so when `isFinal` is set: every request has then settled or timed out.
 * `replies` does not change after the decision.
 */
export function startRound<T, D>(
  nodes: readonly Node[],
  { clock, nodeTimeoutMs }: RoundOptions,
  send: (node: Node) => Promise<T>,
  decide: (
    replies: readonly NodeReply<T>[],
    isFinal: boolean,
  ) => D | typeof WAIT_BRIEFLY | undefined,
): Round<T, D> {
  const replies: NodeReply<T>[] = nodes.map(() => PENDING)
  const settled: boolean[] = []
  const requests = nodes.map((node) => node.call(() => send(node)))
  const decision = new Promise<D>((resolve, reject) => {
    let isWaitingBriefly = false
    let isDecided = false
    const finish = () => {
      isDecided = true
      timer.cancel()
    }
    const evaluate = () => {
      const pending = nodes.filter((_, index) => replies[index] === PENDING)
      let outcome: D | typeof WAIT_BRIEFLY | undefined
      try {
        outcome = decide(replies, pending.length === 0)
      } catch (error) {
        finish()
        return reject(error as Error)
      }
      if (outcome !== undefined && outcome !== WAIT_BRIEFLY) {
        finish()
        return resolve(outcome)
      }
      if (isWaitingBriefly) return
      if (outcome === WAIT_BRIEFLY || pending.every((node) => node.isUnresponsive(nodeTimeoutMs))) {
        isWaitingBriefly = true
        timer.cancel()
        timer = startTimeout(clock, onTimeout, nodeTimeoutMs * BRIEF_WAIT_SHARE)
      }
    }
    const onTimeout = () => {
      for (const [index, reply] of replies.entries()) if (reply === PENDING) replies[index] = LATE
      evaluate()
    }
    let timer = startTimeout(clock, onTimeout, nodeTimeoutMs)
    for (const [index, request] of requests.entries()) {
      const settle = (reply: NodeReply<T>) => {
        settled[index] = true
        if (isDecided) return
        replies[index] = reply
        evaluate()
      }
      request.then(
        (value) => settle({ state: 'ok', value }),
        (error: unknown) => settle({ state: 'failed', error }),
      )
    }
  })
  return { requests, decision, isPending: (index) => settled[index] !== true }
}

/** Runs a round until every request has settled or timed out. */
export function collectReplies<T>(
  nodes: readonly Node[],
  options: RoundOptions,
  send: (node: Node) => Promise<T>,
): Promise<readonly NodeReply<T>[]> {
  const decide = (replies: readonly NodeReply<T>[], isFinal: boolean) =>
    isFinal ? replies : undefined
  return startRound(nodes, options, send, decide).decision
}
