// @module-tag isolated
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { checkDestination } from './clients/destination.ts'
import { checkUrl } from './url.ts'

type Variables = Readonly<Record<string, string>>

beforeEach(() => {
  for (const name of ['PGHOST', 'PGDATABASE', 'PGUSER', 'PGCHANNELBINDING', 'PGREQUIREAUTH']) {
    vi.stubEnv(name, undefined)
  }
})
afterEach(() => vi.unstubAllEnvs())

function check(url: string, variables: Variables = {}): () => void {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value)
  return () => {
    checkUrl('The URL', url)
    checkDestination(url)
  }
}

describe('a parameter that selects the database', () => {
  it.each<[string, string, Variables?]>([
    ['postgres://db?user=app&dbname=shop', '"dbname"'],
    ['postgres://app@db/app?database=shop', '"database"'],
    ['postgres://shop@db?dbname=shop', '"dbname"', { PGDATABASE: 'other' }],
    ['postgres://db/shop?dbname=shop&dbname=other', '"dbname"'],
    // `pg` does not decode this in a path.
    ['postgres://db/a%40b?dbname=a%40b', '"dbname"'],
    ['postgres:///shop?hostaddr=10.0.0.1', '"hostaddr"'],
    ['postgres://app@/shop?hostaddr=10.0.0.1', '"hostaddr"'],
    ['postgres:///shop?service=shop', '"service"'],
    ['postgres://db/?service=shop', '"service"'],
    ['postgres://?hostaddr=10.0.0.1&dbname=shop', '"dbname" and "hostaddr"'],
  ])('is refused in %s', (url, names, variables) => {
    expect(check(url, variables)).toThrow(`only remove ${names}, `)
  })

  it.each<[string, Variables?]>([
    ['postgres://db/shop?dbname=shop&database=shop&hostaddr=10.0.0.1&service=shop'],
    ['postgres://db/shop?dbname='],
    ['postgres://db/a+b?dbname=a+b'],
    ['postgres://db/żółć%20x?dbname=%C5%BC%C3%B3%C5%82%C4%87%20x'],
    ['postgres://db/100%?dbname=100%25'],
    ['postgres://a%40b:secret@db?dbname=a@b'],
    ['postgres://app@db?user=shop&dbname=shop'],
    ['postgres://app@db?dbname=shop', { PGDATABASE: 'shop' }],
    ['postgres://db?dbname=shop', { PGUSER: 'shop' }],
    ['postgres://db?dbname=shop', { USER: 'shop', USERNAME: 'shop' }],
    ['postgres://app@/shop?host=db&hostaddr=10.0.0.1'],
    ['postgres:///shop?hostaddr=10.0.0.1', { PGHOST: 'db' }],
  ])('is accepted in %s', (url, variables) => {
    expect(check(url, variables)).not.toThrow()
  })
})

describe("libpq's variables that protect the login", () => {
  it.each<[Variables, string]>([
    [{ PGCHANNELBINDING: 'required' }, 'Set it to require, prefer or disable'],
    [{ PGREQUIREAUTH: 'scram-sha-256' }, 'channel_binding=require'],
    [{ PGREQUIREAUTH: '!password', PGCHANNELBINDING: 'prefer' }, 'channel_binding=require'],
    [{ PGREQUIREAUTH: 'gss', PGCHANNELBINDING: 'require' }, 'Unset the variable'],
    [{ PGREQUIREAUTH: '!scram-sha-256', PGCHANNELBINDING: 'require' }, 'Unset the variable'],
  ])('are refused as %o, unless the URL names a host', (variables, remedy) => {
    expect(check('postgres:///shop', variables)).toThrow(remedy)
    expect(check('postgres://db/shop')).not.toThrow()
    expect(check('postgres:///shop?host=db')).not.toThrow()
  })

  it.each(['scram-sha-256', 'md5,scram-sha-256', '!password,!md5'])(
    'are accepted with PGREQUIREAUTH=%s, if channel binding implies it',
    (PGREQUIREAUTH) => {
      expect(check('postgres:///shop?channel_binding=require', { PGREQUIREAUTH })).not.toThrow()
      expect(check('postgres:///shop', { PGCHANNELBINDING: 'require' })).not.toThrow()
      expect(check('postgres:///shop?channel_binding=prefer')).toThrow('PGREQUIREAUTH')
    },
  )
})
