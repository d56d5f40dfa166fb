/** An application on one of `pools`. It prints its progress, and each line of input continues it. */
import assert from 'node:assert'
import { createInterface } from 'node:readline'
import { until } from '../../../scripts/servers/until.mjs'
import { pools, project } from './pools.mjs'

const settings = JSON.parse(process.argv[2])
const { client, pool, transaction, end } = await pools[settings.name](settings)
const holdfast = await project('holdfast').connect(client)
const mutex = holdfast.mutex(settings.name)

const scenarios = {
  async fullPool() {
    const input = createInterface(process.stdin)
    const lines = input[Symbol.asyncIterator]()
    const pauseAfter = (step) => {
      console.log(step)
      return lines.next()
    }
    await pauseAfter('connected')

    const { promise: freed, resolve: free } = Promise.withResolvers()
    const { max } = pool.options
    let open = 0
    const transactions = Array.from({ length: max + 1 }, () =>
      transaction(() => {
        open++
        return freed
      }),
    )
    const isFull = () => open === max && pool.waitingCount > 0
    await until(isFull, { what: 'a full pool', timeoutMs: 120_000 })
    await mutex.run((outer) =>
      holdfast.once(`result of ${settings.name}`, async (inner) => {
        await pauseAfter('holding')
        for (const lease of [outer, inner]) lease.assertHeld()
        return 'first'
      }),
    )
    assert.ok(isFull())
    free()
    await Promise.all(transactions)
    input.close()
    await holdfast.close()
  },

  /** Leaves Holdfast open, with idle connections and a listener. */
  async script() {
    await transaction(async () => {})
    const lease = await mutex.acquire()
    const next = (await project('holdfast').connect(client)).mutex(mutex.name).acquire()
    const listening = `SELECT 1 FROM holdfast.waiter WHERE process <> 0`
    await until(async () => (await pool.query(listening)).rowCount > 0, { what: 'a listener' })
    await lease.release()
    await (await next).release()
  },
}

await scenarios[settings.scenario]()
await end()
console.log('ended')
