import { describe, expect, it } from 'vitest'
import { displayUrl, hasSecret, isMasked, maskPasswords, redactSecrets } from './secret.ts'

describe('secrets', () => {
  it('are hidden in a displayed URL', () => {
    expect(displayUrl('redis://me:s3cret@host:1234/2?password=s3cret#s3cret')).toBe(
      'redis://me:***@host:1234/2',
    )
    expect(displayUrl('redis://:s3cret@host')).toBe('redis://:***@host')
    expect(displayUrl('redis://host:6379')).toBe('redis://host:6379')
    expect(displayUrl('sqlite:./a b?#.db')).toBe('sqlite:./a b?#.db')
    expect(displayUrl('redis//me:s3cret@host:port')).not.toContain('s3cret')
  })

  it('are redacted from messages, both encoded and decoded', () => {
    const url = 'redis://me:p%40ss@host'
    expect(redactSecrets(`cannot use ${url}: p@ss, p%40ss`, url)).toBe(
      'cannot use redis://me:***@host: ***, ***',
    )
    expect(redactSecrets('bad redis://me:s3cret@host:port', 'redis://me:s3cret@host:port')).toBe(
      'bad the given URL',
    )
    expect(redactSecrets('p%zz is wrong', 'redis://me:p%zz@host')).toBe('*** is wrong')
    expect(redactSecrets('nothing to hide', '')).toBe('nothing to hide')
  })

  it('are found in every address of a list', () => {
    const url = 'quorum:redis://me:one@a:1,redis://me:t%2Co@b:2,redis://c:3'
    expect(hasSecret(url)).toBe(true)
    expect(displayUrl(url)).toBe('quorum:redis://me:***@a:1,redis://me:***@b:2,redis://c:3')
    expect(redactSecrets(`b:2 refuses t,o of ${url}`, url)).toBe(
      `b:2 refuses *** of ${displayUrl(url)}`,
    )
  })

  it('are hidden in a URL with several hosts', () => {
    const url = 'mongodb://me:s3,cret@a:1,b:2,[::1]:3/shop?replicaSet=rs'
    expect(displayUrl(url)).toBe('mongodb://me:***@a:1,b:2,[::1]:3/shop')
    expect(maskPasswords(url)).toBe('mongodb://me:***@a:1,b:2,[::1]:3/shop?replicaSet=rs')
    expect(displayUrl('mongodb://a:1,b:2')).toBe('mongodb://a:1,b:2')
    expect(displayUrl('mongodb://a:1,me:s3cret/shop')).toBe('the given URL')
  })

  it.each([
    'mongodb://a,b/?tlsCertificateKeyFilePassword=',
    'mongodb://a,b/?authMechanismProperties=AWS_SESSION_TOKEN:',
    'mysql://a/b?password2=',
  ])('are masked after %s', (start) => {
    expect(maskPasswords(`${start}s3cret&a=b`)).toBe(`${start}***&a=b`)
  })

  it('of one or two letters are not redacted inside other words', () => {
    const url = 'redis://me:a@a.host/1'
    expect(displayUrl(url)).toBe('redis://me:***@a.host/1')
    expect(redactSecrets(`cannot reach ${url} at all: "a" and :a@b and password=a`, url)).toBe(
      'cannot reach redis://me:***@a.host/1 at all: "***" and :***@b and password=***',
    )
    expect(displayUrl('redis://me:redis@host')).toBe('redis://me:***@host')
  })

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

  it('are not detected in URLs without one', () => {
    for (const url of ['redis://host', 'redis://me@host', 'redis://u:***@host', 'sqlite:./a:b@c']) {
      expect(hasSecret(url)).toBe(false)
    }
  })
})
