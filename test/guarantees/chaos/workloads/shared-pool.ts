import pg from 'pg'
import { isDisturbed, operationsOf, spanOf } from '../queries.ts'
import type { Workload } from '../workload.ts'

/** An application that sends a raw BEGIN to the pool that it shares with Holdfast. */
export const workload: Workload = {
  needs: 'postgres',

  draw: () => ({ ttlMs: 10_000 }),

  async run(client, { ttlMs }) {
    const { applicationUrl, plan } = client.settings
    // With one connection, the application's statements do end up in one transaction.
    const timeouts = { connectionTimeoutMillis: 5000, query_timeout: 15_000 }
    const pool = new pg.Pool({ connectionString: applicationUrl, max: 1, ...timeouts })
    pool.on('error', () => {}).on('connect', (connection) => connection.on('error', () => {}))
    const holdfast = client.load('holdfast').createHoldfast({
      ...plan.options,
      engine: client.load('holdfast/postgres').postgres(pool),
    })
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
    const transactionId = async (): Promise<string> =>
      (await pool.query('SELECT txid_current() AS id')).rows[0].id
    const transact = (): Promise<void> =>
      client.call('transaction', `${client.id}:application`, async (call) => {
        call.progress = 'nothing'
        try {
          await pool.query('BEGIN')
          const id = await transactionId()
          await client.sleep(client.random.between(0, 600))
          const isIntact = id === (await transactionId())
          return isIntact && (await pool.query('COMMIT')).command === 'COMMIT'
        } catch {
          await pool.query('ROLLBACK').catch(() => {})
          return false
        }
      })
    await Promise.all([
      client.repeat(contend),
      client.repeat(lock),
      client.repeat(transact, { pauseMs: 3000 }),
    ])
    await holdfast.close()
    void pool.end()
  },

  *check(history, id) {
    for (const operation of operationsOf(history, id)) {
      const { call, output, lock, process } = operation
      const span = spanOf(operation)
      if (call !== 'transaction' || output !== false || isDisturbed(history, span, process))
        continue
      const message = `the transaction of ${operation.id} was aborted or cut off`
      yield { check: 'transaction', message, lock, process, ...span }
    }
  },
}
