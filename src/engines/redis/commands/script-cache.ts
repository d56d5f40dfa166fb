import type { Transport } from '../clients/base/transport.ts'
import type { Script } from '../script.ts'

/** EVAL commands in flight, by connections, and then by script and server. */
const loadsByConnections = new WeakMap<object, Set<string>>()

/** What this engine knows about the servers' script caches. */
export class ScriptCache {
  /** Changes whenever requests in flight may have to be resent. */
  epoch = 0
  readonly #transport: Transport
  readonly #loaded = new Map<string, Set<Script>>()

  constructor(transport: Transport) {
    this.#transport = transport
    transport.onDisconnect(() => this.forget())
    transport.onTopologyChange(() => this.forget())
  }

  /** Whether the server that owns `key` has run the script in this epoch. */
  has(script: Script, key: string): boolean {
    return this.#loaded.get(this.#transport.serverOf(key))?.has(script) ?? false
  }

  add(script: Script, server: string): void {
    const scripts = this.#loaded.get(server)
    if (scripts === undefined) this.#loaded.set(server, new Set([script]))
    else scripts.add(script)
  }

  forget(): void {
    this.epoch += 1
    this.#loaded.clear()
  }

  /**
   * After a restart or failover, every call gets NOSCRIPT, and thousands sending the source at once
   * would time out. So one call sends it, and the others on the same connections follow it.
   */
  isLoading(script: Script, key: string): boolean {
    return this.#loads().has(this.#loadKey(script, key))
  }

  trackLoad(script: Script, key: string, reply: Promise<unknown>): void {
    const loads = this.#loads()
    const loadKey = this.#loadKey(script, key)
    const remove = () => loads.delete(loadKey)
    loads.add(loadKey)
    reply.then(remove, remove)
  }

  #loads(): Set<string> {
    const connections = this.#transport.connections ?? this.#transport
    const loads = loadsByConnections.get(connections) ?? new Set()
    loadsByConnections.set(connections, loads)
    return loads
  }

  #loadKey({ sha1 }: Script, key: string): string {
    return `${sha1} ${this.#transport.serverOf(key)}`
  }
}
