// @module-tag postgresql
import { readFileSync } from 'node:fs'
import { chmod, chown, copyFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import tls from 'node:tls'
import { connect } from 'holdfast'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { type Certificates, makeCertificates } from '../../support/servers/certificates.ts'
import { databases, findingsOf } from '../postgres/databases.ts'
import { LONG_TIMEOUTS, warningsDuring } from './ordinary-day.ts'

const cluster = databases()
let certificates: Certificates
let url: string

beforeAll(async () => {
  const { server, owner } = cluster
  certificates = await makeCertificates()
  const { uid, gid } = await stat(server.data)
  for (const [from, to] of [
    [certificates.cert, 'server.crt'],
    [certificates.key, 'server.key'],
  ] as const) {
    await copyFile(from, join(server.data, to))
    await chown(join(server.data, to), uid, gid)
    await chmod(join(server.data, to), 0o600)
  }
  const rules = 'hostssl all app all scram-sha-256\nhost all holdfast all trust\n'
  await writeFile(join(server.data, 'pg_hba.conf'), rules)
  await owner.query("SET password_encryption = 'scram-sha-256'")
  await owner.query("CREATE ROLE app LOGIN SUPERUSER PASSWORD 'secret'")
  await owner.query('ALTER SYSTEM SET ssl = on')
  owner.on('error', () => {})
  await server.stop('shutdown')
  await server.start()
  url = server.url.replace('holdfast@', 'app:secret@')
})
afterAll(() => certificates.remove())

/** Makes the test's authority one that Node trusts by default. */
function trustByDefault(): void {
  const { connect: connectTls } = tls
  const spy = vi.spyOn(tls, 'connect')
  const ca = readFileSync(certificates.ca)
  spy.mockImplementation(((options: object) => connectTls({ ca, ...options })) as never)
  onTestFinished(() => spy.mockRestore())
}

it.each([
  ['PlanetScale', 'sslmode=verify-full&sslrootcert=system'],
  ['libpq', 'sslrootcert=system&target_session_attrs=read-write'],
  ['Neon', 'sslmode=require&channel_binding=require'],
  ['Supabase', 'sslmode=require&supa=base-pooler.x&pgbouncer=true'],
  ['Prisma', 'schema=public&sslmode=require&connection_limit=3&pool_timeout=20&socket_timeout=5'],
])('connects and listens silently with the parameters of %s', async (_, parameters) => {
  trustByDefault()
  // This also catches the warnings of pg.
  const emitWarning = vi.spyOn(process, 'emitWarning')
  onTestFinished(() => emitWarning.mockRestore())
  await using holdfast = await connect(`${url}?${parameters}`, LONG_TIMEOUTS)
  expect(await findingsOf(holdfast)).toEqual([])
  expect(emitWarning.mock.calls).toEqual([])
})

it.each([
  'sslrootcert=system',
  'sslrootcert=system&uselibpqcompat=true&sslmode=require',
  'sslmode=require',
])('verifies the certificate with %s', async (parameters) => {
  const connecting = connect(`${url}?${parameters}`, LONG_TIMEOUTS)
  await expect(connecting).rejects.toThrow('certificate was not accepted')
})

it('leaves the meaning of sslmode to pg with uselibpqcompat', async () => {
  await using holdfast = await connect(`${url}?uselibpqcompat=true&sslmode=require`, LONG_TIMEOUTS)
  expect(await holdfast.inspect('a')).toBeNull()
})

it.each([
  ['channel_binding=require', 'needs TLS, SCRAM authentication'],
  ['channel_binding=requierd', 'Write channel_binding=require, prefer or disable'],
  ['sslaccept=strict', 'parameter "sslaccept"'],
  ['gssencmode=require', 'parameter "gssencmode"'],
])('refuses to connect without the protection of %s', async (parameter, text) => {
  await expect(connect(`${cluster.server.url}?${parameter}`, LONG_TIMEOUTS)).rejects.toThrow(text)
})

it('warns that schema=staging is not honoured', async () => {
  const open = async () => {
    await using _ = await connect(`${cluster.server.url}?schema=staging`, LONG_TIMEOUTS)
  }
  const warnings = await warningsDuring(open)
  expect(warnings).toEqual([expect.stringContaining('does not separate locks')])
  expect(warnings.join()).not.toContain('Remove')
})

it('names a newline at the end of a rejected password', async () => {
  const padded = `${url.replace('@', '%0A@')}?sslmode=no-verify`
  await expect(connect(padded, LONG_TIMEOUTS)).rejects.toMatchObject({
    transient: false,
    message: expect.stringContaining('ends with a newline'),
  })
})

it('connects although an @ follows the host', async () => {
  await using holdfast = await connect(`${url}?sslmode=no-verify&owner=me@corp`, LONG_TIMEOUTS)
  expect(await holdfast.inspect('a')).toBeNull()
})
