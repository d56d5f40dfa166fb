// @module-tag isolated
// @module-tag openssl
import { chmod, chown, copyFile, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { connect, createHoldfast, type EngineError, type Holdfast } from 'holdfast'
import { guard, postgres } from 'holdfast/postgres'
import pg from 'pg'
import postgresJs from 'postgres'
import { describe, expect, it } from 'vitest'
import { freshName } from '../../../src/testing/contract/steps.ts'
import { makeCertificates } from '../../support/servers/certificates.ts'
import { freePort } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { databases, findingsOf, handOver } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'

describe('PostgreSQL', { tags: ['postgresql'] }, () => {
  const cluster = databases()
  const { database, listeners } = cluster

  it('avoids JIT compilation even if the planner has nested loops disabled', async () => {
    const url = await database('planned')
    const pool = new pg.Pool({ connectionString: url() })
    const plans: string[] = []
    pool.on('connect', (client) => {
      client.on('notice', ({ message = '' }) => plans.push(message))
      void client.query(`LOAD 'auto_explain'; SET auto_explain.log_min_duration = 0;
        SET auto_explain.log_analyze = on; SET auto_explain.log_nested_statements = on;
        SET client_min_messages = log; SET enable_nestloop = off`)
    })
    const holdfast = createHoldfast({ engine: postgres(pool) })
    await handOver(holdfast)
    expect(plans.some((plan) => plan.includes('Nested Loop'))).toBe(true)
    // Compiling such a plan takes hundreds of times longer than running it.
    expect(plans.filter((plan) => plan.includes('JIT:'))).toEqual([])
    await holdfast.close()
    await pool.end()
  })

  it('reports a missing PL/pgSQL extension without suggesting to repair the schema', async () => {
    const url = await database('wordless')
    const client = new pg.Client(url())
    await client.connect()
    await client.query('DROP EXTENSION plpgsql')
    await client.end()
    const refused = await connect(url()).catch((error: EngineError) => error)
    expect((refused as Error).message).toContain('language "plpgsql" does not exist')
    expect((refused as Error).message).not.toContain('#repairing-the-schema')
  })

  it('is the engine that connect() uses for a pg pool', async () => {
    const pool = new pg.Pool({ connectionString: cluster.server.url })
    const holdfast = await connect(pool, { ttlMs: 5000, commandTimeoutMs: 900 })
    expect(holdfast.engine.name).toBe('postgres')
    await holdfast.mutex('a').run(() => undefined)
    await holdfast.close()
    await pool.end()
    await expect(connect(pool)).rejects.toThrow(/after calling end/)
  })

  it('refuses other clients, and shows the URL form', async () => {
    const { url } = cluster.server
    for (const [client, kind] of [
      [new pg.Client(url), 'a single connection'],
      [postgresJs(url), 'this client'],
      [{ query: async () => [] }, 'this client'],
    ] as const) {
      const connecting = connect(client as never)
      await expect(connecting).rejects.toThrow(TypeError)
      await expect(connecting).rejects.toThrow(new RegExp(`${kind}.*connect\\('postgres://`))
    }
  })

  it('treats special characters in names and labels as plain text', async () => {
    const url = await database('texts')
    const holdfast = await connect(url())
    const texts = [
      "it's",
      "\\'; DROP TABLE holdfast.lock; --",
      '$1 $2 %s ?',
      '"\\\\"',
      'a\nb',
      'löck 🔒',
    ]
    for (const text of texts) {
      const lease = await holdfast.mutex(text).acquire({ label: text })
      const seen = await holdfast.inspect(text)
      expect(seen?.holders).toMatchObject([{ about: { label: text }, fence: lease.fence }])
    }
    const { names } = await holdfast.list()
    expect([...names].sort()).toEqual([...texts].sort())
    await holdfast.close()
  })

  it('works if the default isolation level is serializable', async () => {
    const url = await database('levels')
    await cluster.owner.query(
      `ALTER DATABASE ${url.databaseName} SET default_transaction_isolation = serializable`,
    )
    let refused = 0
    const pool = interceptedPool(url(), (_, send) =>
      send().catch((error: pg.DatabaseError) => {
        if (error.code === '40001') refused += 1
        throw error
      }),
    )
    const others = [postgres(pool), postgres(pool)].map((engine) => createHoldfast({ engine }))
    const all = [...(await Promise.all([connect(url()), connect(url())])), ...others]
    let inside = 0
    const turn = (one: Holdfast) =>
      one.mutex('a').run(async () => {
        expect(++inside).toBe(1)
        await Promise.resolve()
        inside--
      })
    // Conflicts depend on timing, so repeat until one occurs.
    const hasConflicted = async () => {
      await Promise.all([...all, ...all, ...all, ...all, ...all].map(turn))
      return refused > 0
    }
    await until(hasConflicted, { what: 'a call that the server refuses', timeoutMs: 30_000 })
    const found = await Promise.all(all.map((one) => findingsOf(one)))
    const codes = found.map((findings) => findings.map(({ code }) => code))
    expect(codes).toEqual(all.map(() => ['results-in-statements']))
    await Promise.all(all.map((one) => one.close()))
  })

  it('explains an invalid URL or option without revealing the password', async () => {
    const unreadable = ['postgres://u:secret@:x/y', 'postgres://u:secret@a:b/c', 'postgresql:db']
    for (const url of [...unreadable, 'postgres://u:secret@a,b/c']) {
      const error = await connect(url).catch((reason: Error) => reason)
      expect(error).toBeInstanceOf(TypeError)
      expect((error as Error).message).toMatch(/postgres URL cannot be parsed/)
      expect((error as Error).message).not.toContain('secret')
    }
    // The password needs an escape; a socket needs no host.
    await expect(connect('postgres://u:a/b@c/d')).rejects.toThrow(/%2F/)
    await expect(connect('postgres://u@/d?host=/nowhere')).rejects.toThrow(/connection failed/)
    await expect(connect(cluster.server.url, { direct: 'redis://a' })).rejects.toThrow(
      /option direct/,
    )
    const unreachable = `postgres://127.0.0.1:${await freePort()}/a`
    await expect(connect(unreachable)).rejects.toMatchObject({
      outcome: 'none',
      transient: true,
      message: expect.stringMatching(/^connect failed on postgres: the connection failed/),
    })
    await expect(connect(`${cluster.server.url}_missing`)).rejects.toThrow(/no such database/)
    const checked = `${cluster.server.url}?sslmode=verify-full`
    const once = { outcome: 'none', transient: false }
    for (const [url, message] of [
      [checked, /does not accept encrypted connections; .* remove sslmode/],
      [`${checked}&sslrootcert=/nowhere.pem`, /a file .* cannot be read \(.*nowhere\.pem/],
    ] as const) {
      const refused = { ...once, message: expect.stringMatching(message) }
      await expect(connect(url)).rejects.toMatchObject(refused)
    }
    expect(() => postgres({} as never)).toThrow(/a pg pool/)
    expect(() => postgres('postgres://a' as never)).toThrow(/a string; use connect\(\) for a URL/)
    expect(() => postgres(new pg.Pool(), { direct: 5 as never })).toThrow(/direct must be a URL/)
    expect(() => postgres(new pg.Pool(), { commandTimeoutMs: 0 })).toThrow(RangeError)
  })

  it.each([() => Promise.resolve({ where: () => {} }), () => undefined])(
    'says that the query method given to guard() does not take SQL text: %#',
    async (query) => {
      await using holdfast = await connect(cluster.server.url)
      const lease = await holdfast.mutex(freshName()).acquire()
      await expect(guard(lease, { query } as never)).rejects.toThrow(
        /does not seem to take SQL text.*Pass a pg client after BEGIN/,
      )
    },
  )

  it('explains that the server requires a password if none was given', async () => {
    const url = await database('asking')
    const rules = join(cluster.server.data, 'pg_hba.conf')
    const others = await readFile(rules, 'utf8')
    await writeFile(rules, `host ${url.databaseName} all all scram-sha-256\n${others}`)
    await cluster.owner.query('SELECT pg_reload_conf()')
    const tryConnect = () =>
      connect(url()).then(
        (holdfast) => holdfast.close(),
        (error: EngineError) => error,
      )
    await until(async () => (await tryConnect()) !== undefined, { what: 'the new rules' })
    expect(await tryConnect()).toMatchObject({
      outcome: 'none',
      transient: false,
      message: expect.stringMatching(/requires a password, but none was given/),
    })
  })

  it('explains the TLS settings for a server that accepts only encrypted connections', async () => {
    const url = await database('encrypted')
    const certificates = await makeCertificates()
    const { uid, gid } = await stat(cluster.server.data)
    for (const [from, to] of [
      [certificates.cert, 'server.crt'],
      [certificates.key, 'server.key'],
    ] as const) {
      const copy = join(cluster.server.data, to)
      await copyFile(from, copy)
      await chown(copy, uid, gid)
      await chmod(copy, 0o600)
    }
    const rules = join(cluster.server.data, 'pg_hba.conf')
    const others = await readFile(rules, 'utf8')
    await writeFile(rules, `hostnossl ${url.databaseName} all all reject\n${others}`)
    await cluster.owner.query('ALTER SYSTEM SET ssl = on')
    await cluster.owner.query('SELECT pg_reload_conf()')
    const isRefused = () =>
      connect(url()).then(
        (holdfast) => holdfast.close().then(() => false),
        () => true,
      )
    await until(isRefused, { what: 'the new rules' })

    // The server sends the same error if encryption would not help.
    await expect(connect(url())).rejects.toThrow(
      /unencrypted connections for this user; add \?sslmode=.*pg_hba.conf/,
    )
    const checked = `${url()}?sslmode=verify-full`
    await expect(connect(checked)).rejects.toMatchObject({
      outcome: 'none',
      message: expect.stringContaining('certificate was not accepted'),
    })
    for (const one of [`${checked}&sslrootcert=${certificates.ca}`, `${url()}?sslmode=no-verify`]) {
      const holdfast = await connect(one)
      const lease = await holdfast.mutex('a').acquire()
      const next = holdfast.mutex('a').acquire()
      await until(async () => (await listeners(url)) === 1, { what: 'a LISTEN connection' })
      await lease.release()
      await (await next).release()
      await holdfast.close()
    }
    await certificates.remove()
  })

  it.each(['camel', 'pascal'] as const)(
    'guards a transaction of a client that converts column names to %s case',
    async (change) => {
      const sql = postgresJs(cluster.server.url, { transform: postgresJs[change] })
      const holdfast = await connect(cluster.server.url)
      const lease = await holdfast.mutex(freshName()).acquire()
      await sql.begin((transaction) => guard(lease, transaction))
      await lease.release()
      await holdfast.close()
      await sql.end()
    },
  )

  it('lets the process exit if the server stops accepting connections', async () => {
    const url = await database('silent')
    const activeHandles = () =>
      process.getActiveResourcesInfo().filter((one) => /Timeout|TCP/.test(one)).length
    const before = activeHandles()
    const holdfast = await connect(url(), { commandTimeoutMs: 30_000, closeTimeoutMs: 500 })
    process.kill(cluster.server.pid, 'SIGSTOP')
    const names = Array.from({ length: 9 }, (_, at) => `${at}`)
    const all = Promise.allSettled(names.map((name) => holdfast.mutex(name).acquire()))
    await holdfast.close()
    await all
    await until(() => activeHandles() <= before, { what: 'timers and sockets to close' }).finally(
      () => process.kill(cluster.server.pid, 'SIGCONT'),
    )
  })
})
