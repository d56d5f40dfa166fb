import { EngineError, UnsupportedError } from '../../core/contract/errors.ts'
import type { QuorumContext } from './context.ts'
import type { Node } from './voting/node.ts'
import { startRound, WAIT_BRIEFLY } from './voting/round.ts'

/** A node that did not reply is queried again after this multiple of `nodeTimeoutMs`. */
const RETRY_AFTER_TIMEOUTS = 10

/** Detects two nodes that are the same server, which would vote twice. See `Engine.origin`. */
export class OriginCheck {
  readonly #context: QuorumContext
  readonly #nodesByOrigin = new Map<string, Node>()
  readonly #checkedNodes: Set<Node>
  #initialCheck: Promise<void> | undefined
  #hasStarted = false
  #retryAt = Number.NEGATIVE_INFINITY
  #error: UnsupportedError | undefined

  constructor(context: QuorumContext) {
    this.#context = context
    this.#checkedNodes = new Set(context.nodes.filter(({ engine }) => engine.origin === undefined))
  }

  /**
   * Throws if a duplicate is known. Returns a promise only while the initial check is running, so
   * that later acquires have nothing to await.
   */
  check(): Promise<void> | undefined {
    if (this.#error !== undefined) throw this.#error
    const { clock, nodeTimeoutMs, nodes } = this.#context
    const isComplete = this.#checkedNodes.size === nodes.length
    if (isComplete || clock.now() < this.#retryAt) return this.#initialCheck
    this.#retryAt = clock.now() + nodeTimeoutMs * RETRY_AFTER_TIMEOUTS
    const checking = this.#queryNodes()
    if (this.#hasStarted) {
      // Retries run in the background, and the next call throws what they find.
      checking.catch(() => undefined)
      return undefined
    }
    this.#hasStarted = true
    this.#initialCheck = checking
    const onSettled = () => {
      this.#initialCheck = undefined
    }
    checking.then(onSettled, onSettled)
    return checking
  }

  async #queryNodes(): Promise<void> {
    const { majority } = this.#context
    const nodes = this.#context.nodes.filter((node) => !this.#checkedNodes.has(node))
    const round = startRound(
      nodes,
      this.#context,
      (node) => this.#queryNode(node),
      (_, isFinal): true | typeof WAIT_BRIEFLY | undefined => {
        if (isFinal) return true
        // A majority is enough to start. A later call checks the remaining nodes.
        return this.#checkedNodes.size >= majority ? WAIT_BRIEFLY : undefined
      },
    )
    await round.decision
    if (this.#error !== undefined) throw this.#error
  }

  async #queryNode(node: Node): Promise<void> {
    const origin = await node.engine.origin?.().catch((error: unknown) => {
      // Trust a node that refuses the query, but retry one that is unreachable.
      if (error instanceof EngineError && !error.transient) return undefined
      throw error
    })
    this.#checkedNodes.add(node)
    if (origin === undefined) return
    const other = this.#nodesByOrigin.get(origin)
    if (other === undefined) this.#nodesByOrigin.set(origin, node)
    else if (other !== node) this.#error = duplicateServerError(other, node)
  }
}

function duplicateServerError(a: Node, b: Node): UnsupportedError {
  return new UnsupportedError(
    `The nodes ${a.name} and ${b.name} of this quorum are the same server, whose ` +
      'failure would count twice. List each server once.',
  )
}
