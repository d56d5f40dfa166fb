// @module-tag full
import { drizzle } from 'drizzle-orm/postgres-js'
import { connect } from 'holdfast'
import { guard } from 'holdfast/postgres'
import current from 'postgres'
import { expect, it, onTestFinished, vi } from 'vitest'
import { isPostgresJs3 } from '../../../src/engines/postgres/clients/detection.ts'
import { olderDriver } from '../../support/package/ecosystem.ts'
import { startPostgres } from '../../support/servers/postgres.ts'

it('warns once about postgres.js 3, and not about 4', {
  tags: ['postgresql', 'ecosystem', 'older-drivers'],
}, async () => {
  await using server = await startPostgres()
  const old = olderDriver('postgres') as typeof current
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
})
