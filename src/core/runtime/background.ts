/** Cleanup that outlives its call, such as the removal of a cancelled waiter's entry. */
export class BackgroundTasks {
  readonly #byLock = new Map<string, Set<Promise<unknown>>>()

  /** `work` must not reject. */
  add(lock: string, work: Promise<unknown>): void {
    const tasks = this.#byLock.get(lock) ?? new Set()
    const task = work.finally(() => {
      tasks.delete(task)
      if (tasks.size === 0) this.#byLock.delete(lock)
    })
    this.#byLock.set(lock, tasks.add(task))
  }

  has(lock: string): boolean {
    return this.#byLock.size > 0 && this.#byLock.has(lock)
  }

  /**
   * Waits for the cleanup of calls abandoned so far, for one lock or for all. That takes two
   * rounds: the replies to their claims, then the releases that those replies trigger.
   */
  async settle(lock?: string): Promise<void> {
    await Promise.all(this.#tasks(lock))
    await Promise.all(this.#tasks(lock))
  }

  async drain(): Promise<void> {
    while (this.#byLock.size > 0) await Promise.all(this.#tasks())
  }

  #tasks(lock?: string): Iterable<Promise<unknown>> {
    if (lock !== undefined) return this.#byLock.get(lock) ?? []
    return [...this.#byLock.values()].flatMap((tasks) => [...tasks])
  }
}
