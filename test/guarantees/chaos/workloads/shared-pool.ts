import { isDisturbed, operationsOf, spanOf } from '../queries.ts'
import { openDatabase, queryOnce } from '../worker/database.ts'
import type { Workload } from '../workload.ts'

/** An application that sends a raw BEGIN to the pool that it has passed to Holdfast. */
export const workload: Workload = {
  needs: 'transactions',

  draw: () => ({ ttlMs: 10_000 }),

  async run(client, { ttlMs }) {
    const { plan } = client.settings
    // With one connection, the application's statements do end up in one transaction.
    const pool = await openDatabase(client, 1)
    const { createHoldfast } = client.load('holdfast')
    const holdfast = createHoldfast({ ...plan.options, engine: pool.engine() })
    const lock = (): Promise<void> =>
      client.call('run', client.id, (call) =>
        holdfast
          .mutex(client.id)
          .run((lease) => call.hold(lease, { ttlMs }, 0), { timeoutMs: 15_000 }),
      )
    // All processes start together, so that their statements conflict.
    const contend = async (): Promise<void> => {
      await client.sleep(4000 - (client.wallMs % 4000))
      for (let count = 0; count < 5 && !client.stopping.aborted; count++) await lock()
    }
    const transact = (): Promise<void> =>
      client.call('transaction', `${client.id}:application`, async (call) => {
        call.progress = 'nothing'
        try {
          await queryOnce(pool, 'BEGIN')
          await queryOnce(pool, 'SAVEPOINT intact')
          await client.sleep(client.random.between(0, 600))
          // This fails if the transaction has ended or was aborted.
          await queryOnce(pool, 'RELEASE SAVEPOINT intact')
          await queryOnce(pool, 'COMMIT')
          return true
        } catch {
          await queryOnce(pool, 'ROLLBACK').catch(() => {})
          return false
        }
      })
    await Promise.all([
      client.repeat(contend),
      client.repeat(lock),
      client.repeat(transact, { pauseMs: 3000 }),
    ])
    await holdfast.close()
    pool.end()
  },

  *check(history, id) {
    for (const operation of operationsOf(history, id)) {
      const { call, output, lock, process } = operation
      const span = spanOf(operation)
      if (call !== 'transaction' || output !== false) continue
      const isExempt = isDisturbed(history, span, operation)
      const message = `the transaction of ${operation.id} was aborted or cut off`
      yield { check: 'transaction', message, lock, process, isExempt, ...span }
    }
  },
}
