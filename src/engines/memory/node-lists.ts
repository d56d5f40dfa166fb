import type { Clock } from '../../core/contract/clock.ts'
import type { NodeList, NodeRegistration } from '../../core/contract/engine.ts'

const MAX_LISTS_REPORTED = 8

interface Registration {
  readonly by: string
  readonly registeredAt: number
  readonly keepMs: number
}

/** The node lists of the quorums that recently used this store. See `Engine.enlist`. */
export class NodeListRegistry {
  readonly #clock: Clock
  /** By list, oldest first. */
  readonly #registrations = new Map<string, Registration>()
  #node: { readonly name: string; readonly registeredAt: number } | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  enlist({ list, by, node, keepMs }: NodeList): NodeRegistration {
    const nowMs = this.#clock.now()
    this.#node ??= { name: node, registeredAt: nowMs }
    for (const [otherList, registration] of this.#registrations) {
      if (nowMs - registration.registeredAt > registration.keepMs)
        this.#registrations.delete(otherList)
    }
    this.#registrations.delete(list)
    const others = [...this.#registrations].reverse().slice(0, MAX_LISTS_REPORTED)
    if (list !== '') this.#registrations.set(list, { by, registeredAt: nowMs, keepMs })
    return {
      node: this.#node.name,
      nodeMs: nowMs - this.#node.registeredAt,
      others: others.map(([otherList, registration]) => ({
        list: otherList,
        by: registration.by,
        agoMs: nowMs - registration.registeredAt,
      })),
    }
  }
}
