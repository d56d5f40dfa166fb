/** @param {import('./main.mjs').Worker} worker */
export function uncontendedTasks({ client, prefix, index }) {
  /** Creates a function that acquires and releases one lock. */
  function operationOn(name) {
    const lock = client.lock(name)
    let fence = 0
    return async () => {
      const grant = await lock.acquire()
      if (grant?.fence <= fence) throw new Error(`The fencing token of ${name} did not increase.`)
      fence = grant?.fence
      await lock.release(grant)
    }
  }
  const operations = []
  return {
    /**
     * Each caller cycles through its own share of the locks, so that none has to wait. It stops
     * after `durationMs`, or when all callers together have completed `limit` operations.
     */
    async uncontended({ locks, callers, durationMs = Infinity, limit = Infinity }) {
      while (operations.length < locks) {
        operations.push(operationOn(`${prefix}${index}:${operations.length}`))
      }
      const end = performance.now() + durationMs
      let count = 0
      const loop = async (_, first) => {
        let next = first
        do {
          await operations[next]()
          count += 1
          next = next + callers < locks ? next + callers : first
        } while (count < limit && performance.now() < end)
      }
      await Promise.all(Array.from({ length: callers }, loop))
      return { operations: count }
    },
  }
}
