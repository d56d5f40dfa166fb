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
    let hasStarted = false
    const work = ({ signal }) => {
      hasStarted = true
      return job(signal)
    }
    return this.locks
      .all([keys].flat())
      .run(work, { timeoutMs: Math.max(timeout, 1) * 1000 })
      .catch((error) => {
        throw hasStarted ? error : toConflict(error, 'Timed-out acquiring lock.')
      })
  }

  // Callers without an owner exclude each other. Without `expire`, a lock lasts 24 days.
  async acquire(keys, { ownerId, expire, awaitQueue } = {}) {
    const id = ownerId ?? `*${crypto.randomUUID()}`
    const options = { ttlMs: (expire || 24 * 86_400) * 1000, timeoutMs: awaitQueue ? Infinity : 0 }
    for (const key of [keys].flat().sort()) {
      await this.locks
        .mutex(key)
        .ownedBy(id)
        .acquire(options)
        .catch((error) => {
          throw toConflict(error, `Failed to acquire lock for key "${key}"`)
        })
    }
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

/** Reports a held lock like Medusa's Redis provider, because applications compare the message. */
function toConflict(error, message) {
  if (error.code !== 'HOLDFAST_ACQUIRE_TIMEOUT') return error
  const conflict = new Error(message, { cause: error })
  return Object.assign(conflict, { type: 'conflict', __isMedusaError: true })
}

export default { services: [HoldfastLocking] }
