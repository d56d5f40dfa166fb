// @module-tag full
// @module-tag postgresql
// @module-tag bun
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { obtainRuntime } from '../../scripts/install/nodes.mjs'
import { cleanEnvironment, root } from '../support/package/packed.ts'
import { startPostgres } from '../support/servers/postgres.ts'

it("guards the transactions of Bun's SQL client, and stores locks through the URL", async () => {
  await using server = await startPostgres()
  const program = fileURLToPath(new URL('bun-sql.mjs', import.meta.url))
  const env = { ...cleanEnvironment(), DATABASE_URL: server.url, DO_NOT_TRACK: '1', NO_COLOR: '1' }
  const args = ['test', '--timeout=60000', program]
  const { stderr } = await promisify(execFile)(await obtainRuntime('bun'), args, { cwd: root, env })
  expect(stderr).toContain('2 pass')
}, 240_000)
