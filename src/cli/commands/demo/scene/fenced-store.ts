/** The resource that the lock protects. It rejects writes with a stale fencing token. */
export class FencedStore {
  #largest = 0

  write(fence: number): { accepted: boolean; largest: number } {
    const largest = this.#largest
    this.#largest = Math.max(largest, fence)
    return { accepted: fence >= largest, largest }
  }
}
