// @module-tag postgresql
import { copyFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { installAlone, pack, root } from '../../support/package/packed.ts'
import { Program } from '../../support/processes/program.ts'
import { startPgBouncer } from '../../support/servers/postgres.ts'
import { inStallWindow } from '../../support/timing.ts'
import { databases } from './databases.ts'
import { behindSlowRelay } from './slow-relay.ts'

const cluster = databases()

function clientFor(kind: string, url: string) {
  if (kind === 'URL') return url
  const pool = new pg.Pool({ connectionString: url })
  onTestFinished(() => pool.end())
  return pool
}

describe('if every statement waits for longer than commandTimeoutMs', () => {
  it.each(['URL', 'pool'])('a %s installs the schema and locks', async (kind) => {
    const relay = await behindSlowRelay((await cluster.database('slow'))())
    relay.delay = () => sleep(450)
    const limits = { connectTimeoutMs: 30_000, requestTimeoutMs: 30_000, ttlMs: 60_000 }
    await using holdfast = await connect(clientFor(kind, relay.url), {
      ...limits,
      commandTimeoutMs: 300,
    })
    const lease = await holdfast.mutex('a').acquire()
    await lease.renew()
    expect(await holdfast.mutex('a').tryAcquire()).toBeNull()
    await lease.release()
    expect((await holdfast.list()).names).toEqual([])
  })

  it('a pool of one fails with an error that names the option and the pooler', async () => {
    const relay = await behindSlowRelay((await cluster.database('single'))())
    await using holdfast = await connect(`${relay.url}?connection_limit=1`, { requestTimeoutMs: 1 })
    relay.delay = () => new Promise(() => {})
    const outcomes = await Promise.allSettled([
      holdfast.inspect('sent'),
      holdfast.inspect('unsent'),
    ])
    const reason = { message: expect.stringMatching(/commandTimeoutMs.*busy pooler/) }
    expect(outcomes).toMatchObject([{ reason }, { reason }])
  })

  it.for(['URL', 'pool'])(
    'a %s keeps a lease at 4.2 s, and a statement through a blocked event loop',
    { tags: ['full'] },
    async (kind) => {
      const relay = await behindSlowRelay((await cluster.database('queue'))())
      await using holdfast = await connect(clientFor(kind, relay.url))
      relay.delay = () => {
        relay.delay = undefined
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12_000)
        return undefined
      }
      expect(await holdfast.mutex('free').tryAcquire({ ttlMs: 60_000 })).not.toBeNull()
      await inStallWindow(1000, async (scale) => {
        relay.delay = undefined
        const { signal } = await holdfast.mutex(`held ${scale}`).acquire()
        relay.delay = () => sleep(4200)
        expect(await sleep(14_000, 'kept', { signal })).toBe('kept')
      })
      relay.delay = undefined
    },
  )
})

it('runs locks and a job for a minute behind a PgBouncer whose queue is 1.5 s long', {
  tags: ['pgbouncer', 'full'],
}, async () => {
  const folder = temporaryFolder('holdfast-busy-pooler-')
  const project = join(folder, 'project')
  const script = join(project, 'service.mjs')
  installAlone(pack(folder).tarball, project)
  symlinkSync(join(root, 'node_modules/pg'), join(project, 'node_modules/pg'), 'dir')
  copyFileSync(new URL('fixtures/busy-pooler-service.mjs', import.meta.url), script)
  await using pooler = await startPgBouncer(cluster.server, 'transaction', 2)
  const runs = ['URL', 'pool'].map(async (client) => {
    const { databaseName } = await cluster.database('service')
    await using service = new Program(script, [
      new URL(databaseName, pooler.url).href,
      client,
      '60',
    ])
    const code = await service.end()
    console.log(client, service.lines.join('\n'))
    // A warning would be a second line.
    expect({ code, lines: service.lines.length }).toEqual({ code: 0, lines: 1 })
    const { medianWaitMs, ...seen } = JSON.parse(service.lines.join())
    expect(seen).toEqual({ granted: 60, stored: 6, job: 'finished' })
    expect(medianWaitMs).toBeGreaterThan(1300)
  })
  await Promise.all(runs)
})
