import { hostname } from 'node:os'
import type { NodeRegistration } from '../../core/contract/engine.ts'
import type { Finding } from '../../core/contract/finding.ts'
import { logWarning, type Warning } from '../../core/warnings/log.ts'
import type { QuorumContext } from './context.ts'
import type { Node } from './voting/node.ts'
import { collectReplies } from './voting/round.ts'

const CHECK_INTERVAL_MS = 15_000

/** Long enough to survive a missed check. */
const REGISTRATION_TTL_MS = 3 * CHECK_INTERVAL_MS

/** An upper bound on the time between reading the node IDs and registering them. */
const MAX_REGISTRATION_DELAY_MS = 5_000

const UNKNOWN_ID = '-'

type OtherList = NodeRegistration['others'][number]

/**
 * Warns when processes use different node lists, whose majorities need not overlap.
 *
 * Each node stores a random ID with its data. A process registers the sorted IDs of its nodes on
 * all of them, and reads the lists that other processes have registered.
 */
export class NodeListCheck {
  readonly #context: QuorumContext
  readonly #processName = `${hostname()}:${process.pid}`
  /** From the latest round only: a node that did not reply may have a new ID by now. */
  readonly #nodeIds = new Map<Node, string>()
  #nextCheckAt = Number.NEGATIVE_INFINITY
  #checking: Promise<void> | undefined
  #findings: readonly Finding[] = []

  constructor(context: QuorumContext) {
    this.#context = context
  }

  /** The result of the last check. */
  get findings(): readonly Finding[] {
    return this.#findings
  }

  checkIfDue(): void {
    if (this.#context.clock.now() >= this.#nextCheckAt) void this.check()
  }

  /** Registers this list and compares it with the others. Node failures are ignored. */
  check(): Promise<void> {
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined
    })
    return this.#checking
  }

  async whenIdle(): Promise<void> {
    await this.#checking
  }

  async #check(): Promise<void> {
    const { clock, nodes } = this.#context
    this.#nextCheckAt = clock.now() + CHECK_INTERVAL_MS
    const supported = nodes.filter(({ engine }) => engine.enlist !== undefined)
    if (supported.length === 0) return
    // Read the IDs first, so that a node that lost its data is never registered under its old ID.
    await this.#enlist(supported, '')
    if (this.#nodeIds.size === 0) return
    const ids = nodes.map((node) => this.#nodeIds.get(node) ?? UNKNOWN_ID)
    this.#findings = this.#compare(await this.#enlist(supported, ids.sort().join(' ')))
  }

  /** Registers `list` unless it is empty, and updates `#nodeIds`. */
  async #enlist(nodes: readonly Node[], list: string): Promise<NodeRegistration[]> {
    const { random } = this.#context
    const request = { list, by: this.#processName, keepMs: REGISTRATION_TTL_MS }
    const replies = new Map<Node, NodeRegistration>()
    await collectReplies(nodes, this.#context, async (node) => {
      const reply = await node.engine.enlist?.({ ...request, node: random.identity() })
      if (reply !== undefined) replies.set(node, reply)
    })
    this.#nodeIds.clear()
    for (const [node, reply] of replies) this.#nodeIds.set(node, reply.node)
    return [...replies.values()]
  }

  #compare(replies: readonly NodeRegistration[]): readonly Finding[] {
    // A list that is about as old as the newest ID may be ours, with that node's previous ID.
    const maxAgeMs = Math.min(...replies.map(({ nodeMs }) => nodeMs)) - MAX_REGISTRATION_DELAY_MS
    const others = new Map<string, OtherList>()
    for (const other of replies.flatMap((reply) => reply.others)) {
      const isStale = other.agoMs >= maxAgeMs || other.agoMs > REGISTRATION_TTL_MS
      if (isStale || this.#mayBeOurs(other)) continue
      const known = others.get(other.list)
      if (known === undefined || other.agoMs < known.agoMs) others.set(other.list, other)
    }
    const findings = new Map<string, Finding>()
    for (const other of others.values()) {
      const finding = this.#toFinding(other)
      findings.set(finding.seen, finding)
      logWarning(this.#context.warnings, { ...finding, subject: other.list })
    }
    return [...findings.values()]
  }

  /** Whether the two lists could be equal, allowing for unknown IDs on both sides. */
  #mayBeOurs({ list }: OtherList): boolean {
    const { nodes } = this.#context
    const ids = list.split(' ')
    if (ids.length !== nodes.length) return false
    const union = new Set([...ids.filter((id) => id !== UNKNOWN_ID), ...this.#nodeIds.values()])
    return union.size <= nodes.length
  }

  #toFinding({ list, by }: OtherList): Finding & Warning {
    const { nodes } = this.#context
    const ids = list.split(' ')
    const missing = nodes.filter((node) => {
      const id = this.#nodeIds.get(node)
      return id !== undefined && !ids.includes(id)
    })
    const missingNames = missing.map(({ name }) => name).join(', ')
    const suffix = missing.length === 0 ? '' : `, without ${missingNames}`
    return {
      code: 'quorum-lists',
      severity: 'danger',
      seen:
        `Two lists of nodes are in use for the same locks: this process has ${nodes.length} ` +
        `nodes, and ${by} has a list of ${ids.length}${suffix}.`,
      endangers:
        'Majorities of the two lists may not overlap: both can grant the same lock ' +
        'at once, and their fencing tokens can diverge.',
      advice:
        'Give every process the same nodes. To change the list, stop all processes that ' +
        'use the old list before starting any with the new one.',
    }
  }
}
