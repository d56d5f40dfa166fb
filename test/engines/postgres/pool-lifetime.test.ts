// @module-tag postgresql
import { join } from 'node:path'
import { connect } from 'holdfast'
import { it } from 'vitest'
import { Program } from '../../support/processes/program.ts'
import { databases } from './databases.ts'

const cluster = databases()

const start = (mode: string) =>
  new Program(join(import.meta.dirname, 'fixtures/pool-script.mjs'), [cluster.server.url, mode])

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
