// @module-tag postgresql
import { join } from 'node:path'
import { connect } from 'holdfast'
import { describe, it } from 'vitest'
import { Program } from '../../support/processes/program.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'

const cluster = databases()

const start = (mode: string, url = cluster.server.url, ...direct: string[]) =>
  new Program(join(import.meta.dirname, 'fixtures/pool-script.mjs'), [url, mode, ...direct])

it.concurrent('lets a script exit once it has ended its pool', async ({ expect }) => {
  await using script = start('end the pool')
  expect([await script.end(), script.lines]).toEqual([0, []])
})

it.concurrent('keeps a process running while it holds a lock', async ({ expect }) => {
  await using worker = start('hold')
  await worker.waitForLine(/held/)
  await using rival = await connect(cluster.server.url)
  // Longer than the TTL, and than the pool's idle timeout.
  const waiting = rival.mutex('hold').acquire({ timeoutMs: 12_000 })
  await expect(waiting).rejects.toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT' })
  expect(worker.child.exitCode).toBeNull()
  expect([await worker.end('SIGTERM'), worker.lines]).toEqual([0, ['held']])
})

describe.concurrent('with allowExitOnIdle, a script', () => {
  it.for([
    ["the pool's settings", false],
    ['direct', true],
  ] as const)(
    'waits for its lock, listening with %s, and exits',
    async ([, isDirect], { expect }) => {
      const database = await cluster.database('exit')
      await using holder = await connect(database())
      const lease = await holder.mutex('exit on idle').acquire()
      await using script = start('exit on idle', database(), ...(isDirect ? [database()] : []))
      // From then on, no socket keeps the process running.
      const isListening = async () => {
        const { rowCount } = await cluster.owner.query(
          "SELECT FROM pg_stat_activity WHERE datname = $1 AND state = 'idle' AND query LIKE 'LISTEN%'",
          [database.databaseName],
        )
        return rowCount === 1
      }
      await until(isListening, { what: 'the listener' })
      // Another call waits meanwhile, which gives the script time to exit too early.
      const waiting = holder.mutex('exit on idle').acquire({ timeoutMs: 1000 })
      await expect(waiting).rejects.toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT' })
      await lease.release()
      await until(() => script.child.exitCode !== null, { what: 'the script to exit' })
      expect([await script.end(), script.lines]).toEqual([0, ['worked']])
    },
  )

  it('finishes diagnose() if direct leads to another database', async ({ expect }) => {
    const [locks, other] = [await cluster.database('locks'), await cluster.database('other')]
    await using script = start('diagnose', locks(), other())
    expect([await script.end(), script.lines]).toEqual([0, ['closed']])
  })
})
