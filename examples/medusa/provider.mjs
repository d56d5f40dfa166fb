/**
 * A provider for Medusa's Locking Module. In medusa-config, give that module the options:
 *
 *   { holdfast, providers: [{ resolve: './src/holdfast/provider.mjs', id: 'holdfast' }] }
 */
class HoldfastLocking {
  static identifier = 'holdfast'

  constructor(_container, { holdfast }) {
    this.locks = holdfast
  }

  execute(keys, job, { timeout = 5 } = {}) {
    const options = { timeoutMs: timeout * 1000 }
    return this.locks.all([keys].flat()).run(({ signal }) => job(signal), options)
  }

  // Callers without an owner exclude each other. Without `expire`, a lock lasts 24 days.
  async acquire(keys, { ownerId, expire } = {}) {
    const id = ownerId ?? `*${crypto.randomUUID()}`
    const options = { ttlMs: (expire || 24 * 86_400) * 1000, timeoutMs: 0 }
    for (const key of [keys].flat().sort()) await this.locks.mutex(key).ownedBy(id).acquire(options)
  }

  async release(keys, { ownerId } = {}) {
    const releases = [keys].flat().map(async (key) => {
      const holder = ownerId ?? (await this.locks.inspect(key))?.holders[0]?.about.owner
      return (ownerId || holder?.[0] === '*') && this.locks.mutex(key).ownedBy(holder).release()
    })
    return (await Promise.all(releases)).every(Boolean)
  }

  async releaseAll(args) {
    for await (const key of this.locks.names()) await this.release(key, args)
  }
}

export default { services: [HoldfastLocking] }
