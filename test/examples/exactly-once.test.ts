// @module-tag postgresql
import { fileURLToPath } from 'node:url'
import { connect } from 'holdfast'
import pg from 'pg'
import { expect, it } from 'vitest'
import { Program } from '../support/processes/program.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { until } from '../support/until.ts'

const script = fileURLToPath(new URL('../../examples/schedule/exactly-once.mjs', import.meta.url))

it('charges once, although processes are killed before and after the commit', async () => {
  await using server = await startPostgres()
  await using holdfast = await connect(server.url)
  // The only run is the requested one.
  const start = (workMs: number) =>
    new Program(script, [server.url, '0 0 0 1 1 * 2099', `${workMs}`])

  await using beforeCommit = start(600_000)
  await until(async () => (await holdfast.jobs()).length > 0, {
    what: 'the job',
    timeoutMs: 30_000,
  })
  await holdfast.runJob('billing')
  const [, tick = ''] = await beforeCommit.waitForLine(/^(\S+) charging/)
  await beforeCommit.end('SIGKILL')

  await using afterCommit = start(3000)
  await afterCommit.waitForLine(/committed/, 40_000)
  await afterCommit.end('SIGKILL')
  expect(afterCommit.lines).toContain(`${tick} charging`)

  await using last = start(0)
  await last.waitForLine(/already charged/, 40_000)
  expect(await last.end('SIGTERM')).toBe(0)
  const client = new pg.Client(server.url)
  await client.connect()
  const { rows } = await client.query('SELECT * FROM charges')
  await client.end()
  expect(rows).toEqual([{ tick: new Date(tick), cents: 500 }])
  expect(await holdfast.jobs()).toMatchObject([{ failed: false }])
}, 120_000)
