// @module-tag isolated
// @module-tag mysql
// @module-tag openssl
import { readFileSync } from 'node:fs'
import { createConnection } from 'node:net'
import { dirname, join } from 'node:path'
import { connect } from 'holdfast'
import { connectMysql, mysqlSchema } from 'holdfast/mysql'
import { createPool } from 'mysql2/promise'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { CliSandbox, until } from '../../cli/support.ts'
import { Program } from '../../support/processes/program.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { type Certificates, makeCertificates } from '../../support/servers/certificates.ts'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { openEngine } from './support.ts'

let certificates: Certificates
let server: RunningMysql
beforeAll(async () => {
  certificates = await makeCertificates()
  const { ca, cert, key } = certificates
  server = await startMysql({ args: [`--ssl-ca=${ca}`, `--ssl-cert=${cert}`, `--ssl-key=${key}`] })
  await server.query(`CREATE USER secure IDENTIFIED BY 'secret' REQUIRE SSL;
    CREATE USER mutual REQUIRE X509; CREATE USER plain IDENTIFIED BY 'secret'; CREATE USER socket;
    GRANT ALL ON app.* TO secure, mutual, plain, socket`)
})
afterAll(async () => {
  await server[Symbol.asyncDispose]()
  await certificates.remove()
})

const urlOf = (user: string, query: string) => `${server.url.replace('holdfast', user)}?${query}`

it('connects with TLS, a client certificate or a socket', async () => {
  const { ca, cert, key } = certificates
  for (const url of [
    urlOf('secure:secret', 'ssl-mode=REQUIRED'),
    urlOf('secure:secret', `ssl-mode=VERIFY_IDENTITY&ssl-ca=${ca}`),
    urlOf('secure:secret', `sslaccept=strict&sslcert=${ca}`),
    urlOf('mutual', `ssl-ca=${ca}&ssl-cert=${cert}&ssl-key=${key}`),
    `mysql://socket@/app?socket=${join(dirname(server.data), 'socket')}`,
  ]) {
    expect(await openEngine(url).inspect('a')).toBeNull()
  }
})

it('explains an untrusted certificate, and a password that needs TLS', async () => {
  for (const [url, problem] of [
    [urlOf('secure:secret', `ssl-mode=VERIFY_CA&ssl-ca=${certificates.otherCa}`), 'TLS failed'],
    [urlOf('secure:secret', 'ssl=true'), 'TLS failed'],
    [urlOf('plain:secret', 'ssl-mode=DISABLED'), 'allowPublicKeyRetrieval=true'],
  ] as const) {
    const refused = { transient: false, message: expect.stringContaining(problem) }
    await expect(connectMysql(url)).rejects.toMatchObject(refused)
  }
})

it('explains a failed TLS negotiation', async () => {
  const url = urlOf('secure:secret', 'tls-version=TLSv1.2&ssl-cipher=AES128-SHA')
  await expect(connectMysql(url)).rejects.toThrow(/TLS failed: .*handshake failure.*=DISABLED/)
})

it('connects without TLS parameters while the password cache is empty', async () => {
  await server.query('FLUSH PRIVILEGES')
  expect(await openEngine(urlOf('secure:secret', '')).inspect('a')).toBeNull()
})

it('verifies an IP address instead of "localhost"', async () => {
  // The same server, under an address that its certificate for localhost does not list.
  const url = urlOf('secure:secret', `ssl-mode=VERIFY_IDENTITY&ssl-ca=${certificates.ca}`)
  const pool = createPool({
    uri: url.replace('127.0.0.1', '127.0.0.99').replace(/\?.*/, ''),
    stream: () => createConnection(server.port, '127.0.0.1'),
    ssl: { ca: readFileSync(certificates.ca), verifyIdentity: true },
  })
  onTestFinished(() => pool.end())
  await expect(connectMysql(pool)).rejects.toThrow(/TLS failed.*IP: 127.0.0.99/)
})

it('refuses a misspelled namespace', async () => {
  await expect(connect(`${server.url}?namspace=staging`)).rejects.toThrow('misspelled "namespace"')
})

it('supports the commands of the CLI', async () => {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  sandbox.url = `${server.url}?commandTimeoutMs=20000&requestTimeoutMs=60000`
  const holder = sandbox.holdfast(['run', 'job', '-c', 'echo "$HOLDFAST_ENGINE"; read _'])
  await until(() => holder.out.includes('mysql'), { what: 'the lock to be held' })
  expect((await sandbox.holdfast(['list', '--names']).end()).out).toBe('job\n')
  holder.type('\n')
  expect(await holder.end()).toMatchObject({ code: 0 })
  expect((await sandbox.holdfast(['doctor']).end()).out).toContain('sync_binlog is 0')
  const { out } = await sandbox.holdfast(['mysql', 'schema']).end()
  expect(out.split(' //\n\n')).toEqual(['DELIMITER', ...mysqlSchema(), 'DELIMITER ;\n'])
  expect(await sandbox.holdfast(['mysql']).end()).toMatchObject({ code: 64, out: '' })
}, 120_000)

it("copies a pool's disableEval, so that it works where code generation is forbidden", async () => {
  const program = `
    const { createPool } = require('mysql2/promise')
    const { connectMysql } = require(process.argv[1] + '/engines/mysql/index.js')
    const pool = createPool({ uri: process.argv[2], disableEval: true })
    connectMysql(pool, { connectTimeoutMs: 30000 }).then(async (engine) => {
      console.log('connected')
      await Promise.all([engine.close(), pool.end()])
    })`
  const args = ['-e', program, await compiledLibrary(), server.url]
  await using child = new Program('--disallow-code-generation-from-strings', args)
  expect({ code: await child.end(), lines: child.lines }).toEqual({ code: 0, lines: ['connected'] })
})
