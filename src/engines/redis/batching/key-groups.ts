import { slotOfKey } from '../clients/base/slots.ts'
import type { RedisFailure } from '../clients/base/transport.ts'
import { asText } from '../commands/replies.ts'
import type { RedisRequests } from '../commands/requests.ts'

/** What is known about the way from this process to the server of a lock. */
export type RoutingMode =
  ('cluster' | 'declared' | 'direct') | ('unchecked' | 'unreported' | 'indirect' | 'sharded')

/** The group of all locks, if they are on one server. */
export const ALL_LOCKS = -1

/**
 * A proxy may close the connection on a command that it does not know, with or without an error
 * reply, failing other calls.
 */
const RETRY_AFTER_DISCONNECT_MS = 60_000

/**
 * Decides which locks may share a script: only those that are known to be on the same server. A
 * proxy may route a script by its first key, and would then grant the others on the wrong shard.
 */
export class KeyGroups {
  mode: RoutingMode
  readonly #requests: RedisRequests
  #check: Promise<void> | undefined
  #retryAt = Number.NEGATIVE_INFINITY

  constructor(requests: RedisRequests) {
    const { transport, settings } = requests
    this.#requests = requests
    if (transport.topology === 'cluster') this.mode = 'cluster'
    else if (settings.singleServer) this.mode = 'declared'
    else this.mode = 'unchecked'
    transport.onDisconnect(() => {
      if (['direct', 'indirect', 'unreported'].includes(this.mode)) this.mode = 'unchecked'
    })
  }

  of(name: string): number | string {
    if (this.mode === 'direct' || this.mode === 'declared') return ALL_LOCKS
    if (this.mode !== 'cluster') return name
    return slotOfKey(this.#requests.keyPrefix + name)
  }

  /** Returns a promise, which never rejects, if the current connection has yet to be checked. */
  identify(): Promise<void> | undefined {
    if (this.mode !== 'unchecked' || this.#requests.settings.clock.now() < this.#retryAt)
      return undefined
    this.#check ??= this.#checkConnection().then((mode) => {
      this.#check = undefined
      if (this.mode === 'unchecked') this.mode = mode
    })
    return this.#check
  }

  /**
   * Keeps all locks apart from now on, because the server refused these as being on different
   * shards. Returns whether they are different locks.
   */
  separate(names: readonly string[]): boolean {
    const areDifferent = new Set(names).size > 1
    if (areDifferent) this.mode = 'sharded'
    return areDifferent
  }

  /** No proxy is in between if the server sees both ends of the socket as this process does. */
  async #checkConnection(): Promise<RoutingMode> {
    const { clock, commandTimeoutMs: timeoutMs } = this.#requests.settings
    try {
      const reply = await this.#requests.transport.command('client', ['info'], { timeoutMs })
      // Valkey 9 formats the address of a Unix socket like an IPv6 host.
      const client = asText(reply).replaceAll(/\[(\/\S*:0)]:0/g, '$1')
      const { local, remote } = this.#requests.transport.endpoints?.() ?? {}
      if (local === undefined) return 'unreported'
      return client.includes(` addr=${local} laddr=${remote} `) ? 'direct' : 'indirect'
    } catch (error) {
      const { kind, mayHaveRun } = error as RedisFailure
      if (kind === 'other' || (kind === 'connection' && mayHaveRun))
        this.#retryAt = clock.now() + RETRY_AFTER_DISCONNECT_MS
      return kind === 'permission' || kind === 'other' ? 'unreported' : 'unchecked'
    }
  }
}
