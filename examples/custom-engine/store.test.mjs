// DATABASE_URL=postgres://localhost/test npx vitest run --testTimeout=60000
import { setTimeout as sleep } from 'node:timers/promises'
import { createEngine, systemClock } from 'holdfast/engine'
import { engineContract, storeContract } from 'holdfast/testing'
import { describe, it, vi } from 'vitest'
import { logStore } from './store.ts'

const open = () => logStore(process.env.DATABASE_URL)
const suite = { name: 'example', describe, it: it.concurrent }

storeContract({ ...suite, open })

engineContract({
  ...suite,
  // Every engine from the kit has records, and the same guarantees.
  records: true,
  guarantees: createEngine(open()).guarantees,
  async start() {
    const stores = new Map()
    return {
      clock: systemClock,
      // Each engine stands in for one process.
      async engine() {
        const store = open()
        const engine = createEngine(store, { commandTimeoutMs: 10_000 })
        stores.set(engine, store)
        await engine.whenConnected()
        return engine
      },
      // Lets at least this much time pass. A timer can fire a millisecond early.
      advance: (ms) => sleep(ms + 2),
      // Waits until the condition is true.
      settle: (condition) => vi.waitUntil(condition, { timeout: 15_000, interval: 5 }),
      // Optional: the next append takes effect, but its reply is lost.
      async loseReply(engine) {
        const store = stores.get(engine)
        const { append } = store
        store.append = async (...args) => {
          store.append = append
          await store.append(...args)
          throw new Error('the reply was lost')
        }
      },
      // Runs after each test.
      async stop() {
        for (const engine of stores.keys()) await engine.close()
      },
    }
  },
})
