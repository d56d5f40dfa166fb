import type { QueueEntry } from '../../../core/contract/engine.ts'
import type { ServerState } from './recovery-check.ts'

/**
 * 20 s. Only successful heartbeats outside a recovery pause count, so a release outlasts any outage,
 * and the restores for which other processes extend the pause.
 */
const KEPT_HEARTBEATS = 10

interface Release {
  readonly entry: QueueEntry
  replicationId: string
  mayBeLost: boolean
  heartbeats: number
}

/**
 * The owned locks that this engine released recently. Other processes only notice a release at
 * their next heartbeat, and restore the lock if the server loses its data before that. Repeating
 * the release is safe, because an identity is never granted again.
 */
export class RecentReleases {
  readonly #releases = new Set<Release>()
  readonly #serverOf: (name: string) => string

  constructor(serverOf: (name: string) => string) {
    this.#serverOf = serverOf
  }

  add(entry: QueueEntry, replicationId: string): void {
    this.#releases.add({ entry, replicationId, mayBeLost: false, heartbeats: 0 })
  }

  /** The servers that need heartbeats. */
  servers(): string[] {
    return [...this.#releases].map(({ entry }) => this.#serverOf(entry.name))
  }

  /** Counts a successful heartbeat, and returns the entries to release again. */
  onHeartbeat(
    server: string,
    { replicationId, pausedUntilMs }: Pick<ServerState, 'replicationId' | 'pausedUntilMs'>,
  ): QueueEntry[] {
    const entries: QueueEntry[] = []
    for (const release of this.#releases) {
      if (this.#serverOf(release.entry.name) !== server) continue
      if (release.replicationId !== replicationId) {
        release.replicationId = replicationId
        release.mayBeLost = true
        release.heartbeats = 0
      }
      if (release.mayBeLost) entries.push(release.entry)
      if (pausedUntilMs === 0) release.heartbeats += 1
      if (release.heartbeats >= KEPT_HEARTBEATS) this.#releases.delete(release)
    }
    return entries
  }
}
