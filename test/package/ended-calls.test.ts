import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'

async function expectNothingKept(url: string): Promise<void> {
  const args = ['--expose-gc', 'test/package/ended-calls.mjs', url]
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root })
  const { callbacks, kept } = JSON.parse(stdout)
  expect(callbacks).toBeGreaterThanOrEqual(240)
  expect(kept).toEqual({})
}

it('keeps no lease or captured value of an ended call', { tags: ['redis'] }, async () => {
  await using server = await startServer()
  await Promise.all([expectNothingKept(server.url), expectNothingKept('memory:')])
})

it('keeps none on PostgreSQL', { tags: ['full', 'postgresql'] }, async () => {
  await using server = await startPostgres()
  await expectNothingKept(server.url)
})
