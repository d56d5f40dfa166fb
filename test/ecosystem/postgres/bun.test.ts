// @module-tag full
// @module-tag ecosystem
// @module-tag postgresql
// @module-tag bun
import { execFile } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { obtainRuntime } from '../../../scripts/install/nodes.mjs'
import { root } from '../../support/package/packed.ts'
import { startPostgres } from '../../support/servers/postgres.ts'

it("refuses Bun's SQL, guards its transactions through the URL or a full pg pool, and runs onceIn", async () => {
  await using server = await startPostgres()
  // Bun would follow tsconfig.json to the sources.
  const entryPoints = ['holdfast', 'holdfast/postgres'].map((name) =>
    createRequire(join(root, 'package.json')).resolve(name),
  )
  const args = [join(import.meta.dirname, 'bun.mjs'), server.url, ...entryPoints]
  const options = { env: { PATH: process.env['PATH'], DO_NOT_TRACK: '1' }, timeout: 240_000 }
  const { stdout } = await promisify(execFile)(await obtainRuntime('bun'), args, options)
  expect(stdout).toBe('ended\n')
})
