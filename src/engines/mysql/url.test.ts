import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { inspect } from 'node:util'
import { expect, it } from 'vitest'
import { addressOf, parseUrl } from './url.ts'

const path = fileURLToPath(import.meta.url)
const [file, contents] = [encodeURIComponent(path), readFileSync(path)]
const tlsOf = (query: string) => parseUrl(`mysql://db/shop?${query}`).settings['ssl']

it.each([
  ['mysql://app:p%40ss@db:3307/shop', { user: 'app', password: 'p@ss' }, 'db:3307/shop'],
  ['mariadb://[::1]/my%20shop', { host: '::1', database: 'my shop' }, '[::1]:3306/my%20shop'],
  ['mysql://db/shop?user=app&password=a@b', { user: 'app', password: 'a@b' }, 'db:3306/shop'],
  ['mysql://app@/shop?socket=(/run/s)', { socketPath: '/run/s' }, 'localhost/shop?socket=/run/s'],
])('reads %s', (url, expected, address) => {
  const { settings } = parseUrl(url)
  expect(settings).toMatchObject(expected)
  expect(addressOf(settings)).toBe(`mysql://${address}`)
})

it('reads the limits of Prisma and mysql2, and ignores their other parameters', () => {
  const settings = { host: 'db', port: 3306, database: 'shop' }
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
  [`sslrootcert=${file}`, true, true],
])('enables TLS for %s', (query, rejectUnauthorized, verifyIdentity) => {
  expect(tlsOf(query)).toMatchObject({ rejectUnauthorized, verifyIdentity })
})

it('reads certificates and the native option', () => {
  expect(tlsOf(`sslcert=${file}`)).toMatchObject({ ca: contents, cert: undefined })
  expect(tlsOf(`ssl-cert=${file}&ssl-key=${file}`)).toMatchObject({ ca: undefined, cert: contents })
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
  ['mysql://app:secret@db/shop?tls-version=TLSv1.3', 'unsupported TLS setting'],
  ['mysql://app:secret@db/shop?ssl={}&ssl-mode=VERIFY_CA', 'unsupported TLS setting'],
  ['mysql://app:secret@db/shop?ssl={secret', 'invalid JSON'],
  ['mysql://app:secret@db/shop?ssl-ca=/no/such/file', 'cannot be read'],
])('rejects %s without quoting it', async (url, problem) => {
  const error = await (async () => parseUrl(url))().catch((thrown: unknown) => thrown)
  expect(error).toBeInstanceOf(TypeError)
  expect(inspect(error)).toContain(problem)
  expect(inspect(error)).not.toContain('secret')
})
