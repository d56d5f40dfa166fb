import { expect, it } from 'vitest'
import { checkUrl } from './url.ts'

const check = (query: string) => () => checkUrl('The URL', `postgres://app:secret@db/shop?${query}`)

it.each([
  ['ssl=require', 'ssl'],
  ['ssl=prefer', 'ssl'],
  ['ssl=false', 'ssl'],
  ['ssl=true&ssl=verify-full', 'ssl'],
  ['ssl=true&sslmode=disable', 'ssl'],
  ['SSL=true', 'SSL'],
  ['sslMode=verify-full', 'sslMode'],
  ['sslMode=verify-full&sslmode=disable', 'sslMode'],
  ['sslMode=verify-full&sslmode=no-verify', 'sslMode'],
  ['ssl-mode=VERIFY_IDENTITY', 'ssl-mode'],
  ['ssl_mode=require', 'ssl_mode'],
  ['sslRootCert=/ca.pem', 'sslRootCert'],
  ['sslaccept=strict', 'sslaccept'],
  ['sslaccept=strict&uselibpqcompat=true&sslmode=require', 'sslaccept'],
  ['requiressl=1', 'requiressl'],
  ['useSSL=true', 'useSSL'],
  ['tls=true', 'tls'],
  ['tlsmode=require', 'tlsmode'],
  ['ssl_require=true', 'ssl_require'],
  ['ssl.rejectUnauthorized=false', 'ssl.rejectUnauthorized'],
  ['sslmode=no-verify&sslverify=true', 'sslverify'],
  ['schema=public?sslmode=require', 'sslmode'],
  ['schema=public&amp;sslmode=require', 'sslmode'],
  ['schema=public& sslmode=require', ' sslmode'],
])('refuses %s, which would not get the TLS that it asks for', (query, name) => {
  expect(check(query)).toThrow(TypeError)
  expect(check(query)).toThrow(new RegExp(`"${name}".*sslmode=verify-full`))
})

it.each([
  ['sslmode=verify-full&require_auth=scram-sha-256', 'require_auth'],
  ['gssencmode=require', 'gssencmode'],
  ['requirepeer=postgres', 'requirepeer'],
  ['sslmode=require&channel_binding=required', 'channel_binding'],
  ['sslmode=require&channelBinding=require', 'channelBinding'],
  ['sslmode=require&amp;channel_binding=require', 'channel_binding'],
])('refuses %s, whose protection of the login pg would ignore', (query, name) => {
  expect(check(query)).toThrow(new RegExp(`"${name}".*channel_binding=require`))
})

it.each([
  'sslmode=require&channel_binding=require',
  'channel_binding=prefer',
  'ssl=true',
  'ssl=0',
  'ssl=no-verify',
  'ssl=require&sslmode=require',
  'ssl=false&sslmode=disable',
  'sslMode=disable',
  'sslMode=require&sslmode=no-verify',
  'sslmode=disable&sslrootcert=/ca.pem',
  'sslmode=disable&sslaccept=accept_invalid_certs',
  'sslmode=no-verify&sslaccept=accept_invalid_certs',
  'sslmode=require&sslaccept=strict',
  'sslrootcert=system&sslaccept=strict',
  'gssencmode=prefer&sslsni=0&sslcompression=0',
  'sslsni=1&sslnegotiation=postgres&ssl_min_protocol_version=TLSv1.2',
  'sslmode=no-verify&ssl.rejectUnauthorized=false',
  'options=-c%20search_path%3Dtls',
])('accepts %s', (query) => {
  expect(check(query)).not.toThrow()
})

it.each(['&', ';'])('refuses sslmode after %s instead of ?', (separator) => {
  const url = `postgres://app:secret@db/shop${separator}sslmode=require`
  expect(() => checkUrl('The URL', url)).toThrow('"sslmode"')
})

it('reads no parameter in a password', () => {
  expect(() => checkUrl('The URL', 'postgres://app:a&ssl=b;tls=c@db/shop')).not.toThrow()
})
