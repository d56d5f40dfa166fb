import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { drizzle } from 'drizzle-orm/postgres-js'
import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import current from 'postgres'
import { expect, it, onTestFinished, vi } from 'vitest'
import { isPostgresJs3 } from '../../../src/engines/postgres/clients.ts'
import { postgresIsHere, startPostgres } from '../../support/postgres.ts'

it.skipIf(!(await postgresIsHere()))(
  'warns once about postgres.js 3, and not about 4',
  async () => {
    await using server = await startPostgres()
    const folder = await mkdtemp(join(tmpdir(), 'holdfast-driver-'))
    onTestFinished(() => rm(folder, { recursive: true, force: true }))
    await writeFile(join(folder, 'package.json'), '{ "private": true }')
    const install = ['install', '--no-audit', '--no-fund', '--prefer-offline', 'postgres@3.4.11']
    await promisify(execFile)('npm', install, { cwd: folder })
    const old = createRequire(join(folder, 'any.js'))('postgres') as typeof current
    const holdfast = await connect(server.url)
    const lease = await holdfast.mutex('job').acquire()
    const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined)
    onTestFinished(() => warning.mockRestore())
    for (const driver of [current, old]) {
      const sql = driver(server.url)
      await sql.begin((transaction) => guard(lease, transaction))
      expect(warning).toHaveBeenCalledTimes(driver === old ? 1 : 0)
      await drizzle(sql).transaction(async (transaction) => {
        expect(isPostgresJs3(transaction)).toBe(driver === old)
        await guard(lease, transaction)
      })
      await sql.end()
    }
    expect(warning.mock.calls).toEqual([
      [expect.stringContaining('4.0.0'), { type: 'HoldfastWarning', code: 'guard-client' }],
    ])
    await holdfast.close()
  },
)
