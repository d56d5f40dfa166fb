/** Every function that reads a URL takes linear time. A quadratic one would take minutes for each. */
import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import { engineForUrl } from '../connect/scheme.ts'
import { formatValue } from '../core/options/validation.ts'
import { parseUrl } from '../engines/mysql/url.ts'
import { addressOf, checkUrl } from '../engines/postgres/url.ts'
import { parseRedisUrl } from '../engines/redis/clients/base/url.ts'
import { withoutCredentials } from '../engines/redis/clients/protocol/failure.ts'
import { passwordError } from '../engines/shared/url-password.ts'
import { splitSettings } from '../engines/shared/url-settings.ts'
import { formatProblem } from './common/errors/problem.ts'
import { maskPasswords } from './common/errors/secret.ts'

const LENGTH = 500_000
const PIECES = ['://', ':', '@', ' ', ' #', '?', '/', 'a', '%3A', ';', '&', '@,', '0/']

const READERS: readonly (readonly [string, (url: string) => unknown, ...starts: string[]])[] = [
  ['parseRedisUrl', parseRedisUrl, 'redis://', 'unix://a@/'],
  ['withoutCredentials', withoutCredentials, ''],
  ['checkUrl', (url) => checkUrl('url', url), 'postgres://', 'postgres://a:1/'],
  ['addressOf', addressOf, 'postgres://'],
  ['parseUrl', parseUrl, 'mysql://', 'mysql://a/b?user='],
  ['splitSettings', splitSettings, 'redis://', 'redis://a;', 'redis://a?', 'quorum:redis://'],
  ['passwordError', (url) => passwordError(url, '', undefined), 'mysql://'],
  ['engineForUrl', engineForUrl, 'a', 'a='],
  ['formatValue', formatValue, 'a://'],
  ['maskPasswords', maskPasswords, 'quorum:redis://'],
  [
    'formatProblem',
    (url) =>
      formatProblem({ command: 'run', args: [url], env: {} }, 'error', JSON.stringify(url), {
        exitCode: 64,
      }),
    'redis://',
    'a',
  ],
]

it.for(READERS)('%s finishes with a long run of any separator', ([, read, ...starts]) => {
  const urls = starts.flatMap((start) =>
    PIECES.map((piece) => `${start}${piece.repeat(LENGTH / piece.length)}!`),
  )
  for (const url of urls.flatMap((text) => [text, `${text}@`])) {
    const attempt = (): void => {
      try {
        read(url)
      } catch (error) {
        // Most of these URLs are invalid.
        expect((error as Error).name).toMatch(/^(Type|Unsupported)Error$/)
      }
    }
    // Unlike the runner's timeout, this one interrupts a regular expression.
    const run = (): unknown => runInNewContext('attempt()', { attempt }, { timeout: 20_000 })
    expect(run, `${url.slice(0, 30)}…${url.slice(-3)}`).not.toThrow()
  }
})
