import { describe, expect, it } from 'vitest'
import { hasSecret, isMasked, maskPasswords, redactSecrets } from './secret.ts'

describe('secrets', () => {
  it('are redacted from messages, both encoded and decoded', () => {
    const url = 'redis://me:p%40ss@host'
    expect(redactSecrets(`cannot use ${url}: p@ss, p%40ss`, url)).toBe(
      'cannot use redis://…: ***, ***',
    )
    expect(redactSecrets('bad redis://me:s3cret@host:port', 'redis://me:s3cret@host:port')).toBe(
      'bad redis://…',
    )
    expect(redactSecrets('p%zz is wrong', 'redis://me:p%zz@host')).toBe('*** is wrong')
    expect(redactSecrets('nothing to hide', '')).toBe('nothing to hide')
  })

  it('are found in every address of a list', () => {
    const url = 'quorum:redis://me:one@a:1,redis://me:t%2Co@b:2,redis://c:3'
    expect(hasSecret(url)).toBe(true)
    expect(redactSecrets(`b:2 refuses t,o of ${url}`, url)).toBe(
      `b:2 refuses *** of quorum:redis://…`,
    )
  })

  it('are hidden in a URL with several hosts', () => {
    const url = 'mongodb://me:s3,cret@a:1,b:2,[::1]:3/shop?replicaSet=rs'
    expect(maskPasswords(url)).toBe('mongodb://me:***@a:1,b:2,[::1]:3/shop?replicaSet=rs')
  })

  it.each([
    'mongodb://a,b/?tlsCertificateKeyFilePassword=',
    'mongodb://a,b/?authMechanismProperties=AWS_SESSION_TOKEN:',
    'mysql://a/b?password2=',
    'mysql://a/b?ssl-password=',
  ])('are masked after %s', (start) => {
    expect(maskPasswords(`${start}s3cret&a=b`)).toBe(`${start}***&a=b`)
  })

  it.each(['postgres', 'Backup', 'app1', '5432', 'a'])(
    'such as %s are masked only where they are a password, since a gap would reveal them',
    (word) => {
      const url = `postgres://app1:${word}@db:5432/shop`
      const ordinary = 'lock "postgres-backup" of app1: Backup failed at postgres://db:5432/shop'
      expect(redactSecrets(ordinary, url)).toBe(ordinary)
      expect(redactSecrets(`${url} or app1:${word}@db or ?password=${word} failed`, url)).toBe(
        'postgres://… or app1:***@db or ?password=*** failed',
      )
    },
  )

  it('are masked in place, leaving the rest of the URL intact', () => {
    const url = 'redis+sentinel://me:x@a:1,b:2/main?sentinelPassword=s3cret&db=2#f'
    const masked = 'redis+sentinel://me:***@a:1,b:2/main?sentinelPassword=***&db=2#f'
    expect(maskPasswords(url)).toBe(masked)
    expect([url, masked].map(isMasked)).toEqual([false, true])
    const query = 'redis+sentinel://a:1/main?db=2&sentinelPassword=s3cret'
    expect(isMasked(maskPasswords(query))).toBe(true)
    const list = 'quorum:redis://me:one@a:1,redis://me:two@b:2,redis://c:3?family=6'
    expect(maskPasswords(list)).toBe(
      'quorum:redis://me:***@a:1,redis://me:***@b:2,redis://c:3?family=6',
    )
    expect(maskPasswords('sqlite:./a:b@c?token=d')).toBe('sqlite:./a:b@c?token=d')
  })

  it.each(['P@ssw0rd', 'a:b@c', 'a,b://c'])('such as %s are masked whole in a query', (secret) => {
    expect(maskPasswords(`postgres://db:5432/shop?password=${secret}&user=app`)).toBe(
      'postgres://db:5432/shop?password=***&user=app',
    )
  })

  it('are redacted from the query of a SQLite URL, which is written for another driver', () => {
    const url = 'sqlite:/data/a.db?password=S3cret!'
    expect(redactSecrets('The path "/data/a.db?password=S3cret!" is wrong', url)).toBe(
      'The path "/data/a.db?password=***" is wrong',
    )
    expect(isMasked('sqlite:/data/a.db?password=***')).toBe(false)
  })

  it('are not detected in URLs without one', () => {
    for (const url of ['redis://host', 'redis://me@host', 'redis://u:***@host', 'sqlite:./a:b@c']) {
      expect(hasSecret(url)).toBe(false)
    }
  })
})
