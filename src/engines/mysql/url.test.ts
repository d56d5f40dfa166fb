import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { afterAll, beforeEach, expect, it, vi } from 'vitest'
import { addressOf, parseUrl } from './url.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-tls-'))
afterAll(() => rmSync(folder, { recursive: true }))
const pem = (label: string) => `-----BEGIN ${label}-----\nAA\n-----END ${label}-----\n`
const contents = Buffer.from(pem('CERTIFICATE') + pem('PRIVATE KEY'))
const file = encodeURIComponent(join(folder, 'pem'))
writeFileSync(join(folder, 'pem'), contents)
writeFileSync(join(folder, 'pem-empty'), '')

const warned: string[] = []
beforeEach(() => {
  warned.length = 0
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation((text) => {
    warned.push(String(text))
  })
  return () => spy.mockRestore()
})
const tlsOf = (query: string) => parseUrl(`mysql://db/shop?${query}`).settings['ssl']

it.each([
  ['mysql://app:p%40ss@db:3307/shop', { user: 'app', password: 'p@ss' }, 'db:3307/shop'],
  ['mariadb://[::1]/my%20shop', { host: '::1', database: 'my shop' }, '[::1]:3306/my%20shop'],
  ['mysql://db/shop # production', { database: 'shop' }, 'db:3306/shop'],
  ['mysql://db/shop?user=app&password=a@b', { user: 'app', password: 'a@b' }, 'db:3306/shop'],
  ['mysql://app@/shop?socket=(/run/s)', { socketPath: '/run/s' }, 'localhost/shop?socket=/run/s'],
])('reads %s', (url, expected, address) => {
  const { settings } = parseUrl(url)
  expect(settings).toMatchObject(expected)
  expect(addressOf(settings)).toBe(`mysql://${address}`)
})

it('reads the limits of Prisma and mysql2, and ignores their other parameters', () => {
  const settings = { host: 'db', port: 3306, database: 'shop', ssl: tlsOf('') }
  for (const query of [
    'connection_limit=2&connect_timeout=3&pool_timeout=9',
    'connectionLimit=2&connectTimeout=3000&rowsAsArray=true',
  ]) {
    const expected = { settings, connectionLimit: 2, connectTimeoutMs: 3000 }
    expect(parseUrl(`mysql://db/shop?${query}`)).toEqual(expected)
  }
})

it.each([
  ['ssl-mode=PREFERRED', false, false],
  ['sslmode=require', false, false],
  [`sslcert=${file}&sslaccept=accept_invalid_certs`, false, false],
  [`ssl-mode=REQUIRED&ssl-ca=${file}`, true, false],
  ['sslMode=VERIFY_CA', true, false],
  ['ssl-mode=VERIFY_IDENTITY&sslmode=disable', true, true],
  ['sslaccept=strict', true, true],
  ['ssl=true', true, true],
  [`sslrootcert=${file}`, true, false],
  ['sslMode=REQUIRED&useSSL=true', false, false],
  ['useSSL=true&verifyServerCertificate=true', true, false],
  ['ssl_mode=required&sslverify=true', true, true],
  ['ssl={"rejectUnauthorized":true}&sslaccept=strict', true, true],
])('enables TLS for %s', (query, rejectUnauthorized, verifyIdentity) => {
  expect(tlsOf(query)).toMatchObject({ rejectUnauthorized, verifyIdentity })
})

it.each([
  ['Aiven and DigitalOcean', 'ssl-mode=REQUIRED', false],
  ['PlanetScale and TiDB Cloud', 'ssl={"rejectUnauthorized":true}', true],
  ['SQLAlchemy', `ssl_ca=${file}&ssl_verify_cert=true&ssl_verify_identity=true`, true],
  ['Prisma', 'sslaccept=strict&pool_timeout=9&socket_timeout=5&statement_cache_size=0', true],
  ['JDBC', 'sslMode=VERIFY_IDENTITY&serverTimezone=UTC&characterEncoding=utf8', true],
  ['Rails', 'ssl_mode=required&reconnect=true&encoding=utf8mb4&pool=5', false],
])('accepts the parameters of %s without a warning', (_, query, rejectUnauthorized) => {
  expect(tlsOf(query)).toMatchObject({ rejectUnauthorized })
  expect(warned).toEqual([])
})

it('warns about a security setting that it does not apply', () => {
  tlsOf('charset=utf8mb4&defaultAuthenticationPlugin=caching_sha2_password')
  expect(warned).toEqual([expect.stringContaining('"defaultAuthenticationPlugin"')])
})

it('treats requireSSL=false as Connector/J does', () => {
  for (const query of ['requireSSL=false', 'requireSSL=false&verifyServerCertificate=false']) {
    expect(tlsOf(query)).toMatchObject({ rejectUnauthorized: false, fallback: 'warn' })
  }
  expect(tlsOf('useSSL=false&requireSSL=false')).toBeUndefined()
  expect(warned).toEqual([])
})

it('reads certificates and the native option', () => {
  expect(tlsOf(`sslcert=${file}`)).toMatchObject({ ca: contents })
  expect(tlsOf(`sslcert=${file}`)).not.toHaveProperty('cert')
  expect(tlsOf(`ssl-cert=${file}&ssl-key=${file}`)).not.toHaveProperty('ca')
  expect(tlsOf('enabledTLSProtocols=TLSv1.3')).toMatchObject({ minVersion: 'TLSv1.3' })
  expect(tlsOf(`ssl-cert=${file}&ssl-key=${file}`)).toMatchObject({ cert: contents })
  expect(tlsOf('ssl={"rejectUnauthorized":true}')).toEqual({ rejectUnauthorized: true })
  expect([tlsOf('ssl=Amazon+RDS'), tlsOf('ssl-mode=DISABLED')]).toEqual(['Amazon RDS', undefined])
})

it.each([
  ['mysql://app:secret@db', 'has no database'],
  ['mysql://app:12/secret@db/shop', 'cannot be parsed'],
  ['mysql://app:12?secret@db/shop', 'cannot be parsed'],
  ['mysql://app:secret%@db/shop', 'cannot be parsed'],
  ['mysql://app:secret@a,b/shop', 'cannot be parsed'],
  ['mysql://app:secret@db/shop?ssl-mode=VERIFY', 'unsupported TLS setting'],
  ['mysql://app:secret@db/shop?ssl-mod=REQUIRED', 'unsupported TLS setting in "ssl-mod"'],
  [`mysql://app:secret@db/shop?ssl-ca=${file}-empty`, '"ssl-ca" that is empty'],
  ['mysql://app:secret@db/shop?ssl={secret', 'invalid JSON'],
  ['mysql://app:secret@db/shop?ssl-ca=/no/such/file', 'cannot be read'],
])('rejects %s without quoting it', async (url, problem) => {
  const error = await (async () => parseUrl(url))().catch((thrown: unknown) => thrown)
  expect(error).toBeInstanceOf(TypeError)
  expect(inspect(error)).toContain(problem)
  expect(inspect(error)).not.toContain('secret')
})

it.each([
  [`ssl_ca=${file}`, 'host name is not verified'],
  ['requireSSL=true', 'certificate is not verified'],
  ['useSSL=true&sslaccept=accept_invalid_certs', 'certificate is not verified'],
  ['sslMode=REQUIRED&verifyServerCertificate=true', '"verifyServerCertificate"'],
])('warns that %s verifies less than it may appear to', (query, text) => {
  tlsOf(query)
  expect(warned).toEqual([expect.stringContaining(text)])
})
