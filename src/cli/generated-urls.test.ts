/** Generated URLs through the parsers and the mask of `run --url`. Nothing here connects. */
import * as fc from 'fast-check'
import { expect, it, vi } from 'vitest'
import { AWKWARD, awkwardTexts, INPUT_ROUNDS } from '../../test/support/inputs.ts'
import { seed } from '../../test/support/random.ts'
import { parseRedisUrl } from '../engines/redis/clients/base/url.ts'
import { splitSettings, withSettings } from '../engines/shared/url-settings.ts'
import { maskPasswords } from './common/errors/secret.ts'

vi.setConfig({ testTimeout: 240_000 * INPUT_ROUNDS })

async function check<T>(property: fc.Property<T>): Promise<void> {
  await fc.assert(property, { seed: seed(import.meta.url), numRuns: 500 * INPUT_ROUNDS })
}

const texts = fc.oneof(fc.string({ unit: 'binary', minLength: 1 }), awkwardTexts)

it('reads back an encoded user and password, and masks only the password', async () => {
  const forms = fc.constantFrom(
    'redis://@db:1/2',
    'rediss+sentinel://@a,b/main/1',
    'redis+cluster://@a,[::1]:7',
    'unix://@/redis.sock',
  )
  await check(
    fc.property(forms, texts, texts, (form, username, password) => {
      const withPassword = (text: string): string =>
        form.replace('@', () => `${encodeURIComponent(username)}:${text}@`)
      const url = withPassword(encodeURIComponent(password))
      expect(parseRedisUrl(splitSettings(url).url)).toMatchObject({ username, password })
      expect(maskPasswords(url)).toBe(withPassword('***'))
    }),
  )
})

it('reads an unescaped @ in a Redis password, and a slash after the database', async () => {
  const forms = fc.constantFrom('redis://app:*@db:1', 'rediss+sentinel://app:*@a,b/main')
  const parts = fc.array(texts, { minLength: 2, maxLength: 4 })
  await check(
    fc.property(forms, parts, fc.nat(15), fc.constantFrom('', '/'), (form, parts, db, end) => {
      const url = `${form.replace('*', () => parts.map(encodeURIComponent).join('@'))}/${db}${end}`
      const password = parts.join('@')
      expect(parseRedisUrl(splitSettings(url).url)).toMatchObject({ username: 'app', password, db })
      expect(maskPasswords(url)).toBe(`${form.replace('*', '***')}/${db}${end}`)
    }),
  )
})

/** The same error for every password cannot repeat any of it. */
function expectRefusal(withPassword: (password: string) => string, password: string): void {
  const messages = ['a', encodeURIComponent(password)].map((text) => {
    try {
      return splitSettings(withPassword(text)).url
    } catch (error) {
      return String(error)
    }
  })
  expect(messages[1]).toMatch(/^TypeError: The connection URL has .*user:password@host/)
  expect(messages[1]).toBe(messages[0])
}

const schemes = fc.constantFrom(
  'redis://',
  'postgres://',
  'mysql://',
  'mongodb+srv://',
  'quorum:redis://a,redis://b,redis://',
)

it('refuses a password that would become part of a name', async () => {
  const names = fc.constantFrom('db', 'db/shop', 'db/shop?user=app', 'db?a=b&prefix=c')
  const separators = fc.constantFrom(';', ',', ' ', '; ', '\n')
  const keys = fc.mixedCase(fc.constantFrom('password', 'pwd', 'sslpassword', 'auth', 'auth_token'))
  await check(
    fc.property(fc.tuple(schemes, names, separators, keys), texts, (start, password) => {
      expectRefusal((text) => `${start.join('')}=${text}`, password)
    }),
  )
})

it('refuses a user and password that were encoded together, but not a colon in a user name', async () => {
  await check(
    fc.property(schemes, texts, texts, (scheme, user, password) => {
      const start = scheme + encodeURIComponent(`${user}:`)
      expectRefusal((text) => `${start}${text}@db/0`, password)
      const url = `${start}${encodeURIComponent(password)}:@db/0`
      expect(splitSettings(url).url).toBe(url)
    }),
  )
})

it('masks nothing in a URL without a password', async () => {
  const forms = fc.constantFrom(
    'redis://db:6379/0?keyPrefix=',
    'postgres://app@db:5432/shop?application_name=',
    'mongodb://a:1,b:2/shop?appName=',
    'quorum:redis://a:1,redis://b:2,redis://c:3?prefix=',
  )
  await check(
    fc.property(forms, fc.array(fc.constantFrom(...AWKWARD, '@')), (form, parts) => {
      const url = form + parts.join('')
      expect(maskPasswords(url)).toBe(url)
    }),
  )
})

it('reads back a setting that a flag has added', async () => {
  const urls = fc.constantFrom(
    'redis://db',
    'postgres://db/shop?a=b',
    'sqlite:/data/locks.db',
    'quorum:redis://a,redis://b',
  )
  // Single quotes around a value are removed.
  const prefixes = texts.filter((text) => !/^'.*'$/s.test(text))
  await check(
    fc.property(urls, prefixes, (url, prefix) => {
      expect(splitSettings(withSettings(url, { prefix })).settings.prefix).toBe(prefix)
    }),
  )
})

it('parses an edited Redis URL, or says what is wrong with it', async () => {
  const urls = fc.constantFrom(
    'redis://app:secret@db:1/2?keyPrefix=a&namespace=n&commandTimeoutMs=5',
    'rediss+sentinel://a,b/main/1?sentinelPassword=secret',
    'unix:///redis.sock?db=1',
  )
  const edit = fc.tuple(
    fc.nat(),
    fc.nat(2),
    fc.constantFrom(...Array.from('@:/?#&=%,;[] "\n\ud800'), ''),
  )
  const outcome = (url: string): string => {
    try {
      parseRedisUrl(splitSettings(url).url)
      return 'parsed'
    } catch (error) {
      return String(error)
    }
  }
  await check(
    fc.property(urls, fc.array(edit, { minLength: 1, maxLength: 4 }), (url, edits) => {
      const edited = edits.reduce<string>((text, [position, removed, added]) => {
        const index = position % text.length
        return text.slice(0, index) + added + text.slice(index + removed)
      }, url)
      expect(outcome(edited)).toMatch(/^(parsed$|TypeError: (The|A) (Redis|connection) URL)/)
    }),
  )
})
