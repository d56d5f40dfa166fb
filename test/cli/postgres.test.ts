import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { postgresSchema } from 'holdfast/postgres'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { behindRelay } from '../support/network/relayed.ts'
import { installBeside } from '../support/package/packed.ts'
import { type RunningPostgres, startPostgres } from '../support/servers/postgres.ts'
import { until } from '../support/until.ts'
import { CliSandbox } from './support.ts'

describe('with locks in PostgreSQL', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  let sandbox: CliSandbox
  beforeAll(async () => {
    server = await startPostgres({ settings: ['fsync=on'] })
  })
  beforeEach(() => {
    sandbox = new CliSandbox()
    sandbox.url = server.url
    return () => sandbox.dispose()
  })
  afterAll(async () => {
    await server[Symbol.asyncDispose]()
  })

  it('listens through HOLDFAST_DIRECT_URL', async () => {
    const relay = await behindRelay(server.url)
    const holder = sandbox.holdfast(['run', 'direct', '-c', 'echo ready; read _'], {
      HOLDFAST_DIRECT_URL: 'false',
    })
    await until(() => holder.out.includes('ready'), { what: 'the lock to be held' })
    const waiter = sandbox.holdfast(['run', 'direct', '--', 'true'], {
      HOLDFAST_DIRECT_URL: relay.url,
    })
    await until(() => relay.connections > 0, { what: 'the listener' })
    holder.type('\n')
    expect(await waiter.end()).toMatchObject({ code: 0 })
  })

  it('loads a symlinked driver if the output is piped', async () => {
    // As with pnpm, the driver's dependencies are only beside its real path.
    installBeside(sandbox.folder, ['pg'])
    const line = `"${process.execPath}" node_modules/holdfast/dist/cli/main.js status | cat`
    const result = await sandbox.run('bash', ['-o', 'pipefail', '-c', line]).end()
    expect(result).toMatchObject({ code: 0, out: expect.stringContaining('Problems') })
  })

  it('sets up a database through psql, for a user who cannot', async () => {
    const bin = join(server.programs, 'psql')
    const psql = (url: string, input: string) =>
      execFileSync(bin, ['-X', '-v', 'ON_ERROR_STOP=1', url], { input, stdio: 'pipe' })
    psql(
      server.url,
      `CREATE DATABASE scripted;
      CREATE USER limited PASSWORD 'secret' IN ROLE pg_read_all_data, pg_write_all_data`,
    )
    const url = Object.assign(new URL(server.url), { pathname: '/scripted' })
    psql(url.href, (await sandbox.holdfast(['postgres', 'schema']).end()).out)
    sandbox.url = Object.assign(url, { username: 'limited', password: 'secret' }).href
    expect(await sandbox.holdfast(['run', 'a', '--', 'true']).end()).toMatchObject({
      code: 0,
      err: '',
    })
  })

  it('prints the schema', async () => {
    expect(await sandbox.holdfast(['postgres', 'schema']).end()).toMatchObject({
      code: 0,
      out: postgresSchema(),
    })
    expect(await sandbox.holdfast(['postgres']).end()).toMatchObject({ code: 64, out: '' })
  })

  it('warns about every unsupported URL parameter', async () => {
    const parameters = `replicas=1&afterFailover=wait`
    sandbox.url = `${server.url}${server.url.includes('?') ? '&' : '?'}${parameters}`
    for (const args of [['run', 'x', '--', 'true'], ['doctor']]) {
      const { code, err } = await sandbox.holdfast(args).end()
      const unsupported = [...err.matchAll(/ ignores the URL parameter "(\w+)"/g)].map(
        ([, name]) => name,
      )
      expect({ code, unsupported }).toEqual({ code: 0, unsupported: ['replicas', 'afterFailover'] })
    }
  })

  it('supports run, list, show, release, doctor and bench', async () => {
    const holder = sandbox.holdfast(['run', 'job', '-c', 'echo "$HOLDFAST_ENGINE"; read _'])
    await until(() => holder.out.includes('postgres'), { what: 'the lock to be held' })
    expect((await sandbox.holdfast(['list', '--names']).end()).out).toBe('job\n')
    expect((await sandbox.holdfast(['show', 'job', '--json']).end()).out).toContain('"fence"')
    const release = ['release', 'job', '--force', '--yes']
    expect(await sandbox.holdfast(release).end()).toMatchObject({ code: 0 })
    holder.type('\n')
    await holder.end()
    expect(await sandbox.holdfast(['show', 'job']).end()).toMatchObject({ code: 1 })
    expect((await sandbox.holdfast(['doctor']).end()).out).toContain('No problems found.')
    const measured = await sandbox.holdfast(['bench', '--seconds', '1', '--json']).end()
    // One statement acquires a lock, and one releases it.
    expect(JSON.parse(measured.out).rows.slice(0, 2)).toMatchObject([
      { commands: 1 },
      { commands: 1 },
    ])
  })
})
