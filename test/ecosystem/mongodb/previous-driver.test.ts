// @module-tag full
// @module-tag mongodb
// @module-tag mongodb-clients
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { open, sharedServer, TIMEOUTS } from '../../engines/mongodb/support.ts'
import { installBeside, root, run } from '../../support/package/packed.ts'

const server = sharedServer()
const project = mkdtempSync(join(tmpdir(), 'holdfast-mongodb-'))

beforeAll(() => installBeside(project, ['mongodb'], join(root, 'test/ecosystem/mongodb')))
afterAll(() => rmSync(project, { recursive: true, force: true }))

it.each(['url', 'client', 'client.db()'])(
  'driver 7 shares locks and results with the newest driver, through connect(%s)',
  async (target) => {
    const url = server.newUrl()
    const other = await open(url)
    await other.mutex('held').acquire({ ttlMs: 600_000 })
    await other.once('old', () => 'first')
    const program = `
      import { connect } from 'holdfast'
      import { MongoClient } from 'mongodb'
      const url = process.argv[2]
      const client = new MongoClient(url)
      const holdfast = await connect(${target}, ${JSON.stringify(TIMEOUTS)})
      console.log(JSON.stringify({
        held: await holdfast.mutex('held').tryAcquire(),
        locks: (await holdfast.status()).locks.length,
        free: await holdfast.mutex('free').run(({ held }) => held),
        results: [await holdfast.once('old', () => 'second'), await holdfast.once('new', () => 1)],
        dangers: (await holdfast.diagnose()).filter(({ severity }) => severity === 'danger'),
      }))
      await holdfast.close()
      await client.close()`
    writeFileSync(join(project, 'main.mjs'), program)
    expect(JSON.parse(run(process.execPath, ['main.mjs', url], project))).toEqual({
      held: null,
      locks: 1,
      free: true,
      results: ['first', 1],
      dangers: [],
    })
    expect(await other.once('new', () => 2)).toBe(1)
  },
)
