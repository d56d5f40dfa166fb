/** Stores and notifies the listeners of a transport. */
export class TransportEvents {
  readonly #disconnectListeners: ((server: string) => void)[] = []
  readonly #demotionListeners: ((server: string, info: string) => void)[] = []
  readonly #topologyListeners: (() => void)[] = []

  onDisconnect(listener: (server: string) => void): void {
    this.#disconnectListeners.push(listener)
  }

  onDemotion(listener: (server: string, info: string) => void): void {
    this.#demotionListeners.push(listener)
  }

  onTopologyChange(listener: () => void): void {
    this.#topologyListeners.push(listener)
  }

  get hasDemotionListeners(): boolean {
    return this.#demotionListeners.length > 0
  }

  emitDisconnect(server: string): void {
    for (const listener of this.#disconnectListeners) listener(server)
  }

  emitDemotion(server: string, info: string): void {
    for (const listener of this.#demotionListeners) listener(server, info)
  }

  emitTopologyChange(): void {
    for (const listener of this.#topologyListeners) listener()
  }
}
