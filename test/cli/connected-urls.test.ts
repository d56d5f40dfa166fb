// @module-tag redis
/** What the CLI prints and exports for a URL that works. */
import * as fc from 'fast-check'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { INPUT_ROUNDS, PASSWORD_MARK, passwords } from '../support/inputs.ts'
import { seed } from '../support/random.ts'
import { type RunningPostgres, startPostgres } from '../support/servers/postgres.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { CliSandbox } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
  return () => sandbox.dispose()
})

/** Needs no escape in a URL's user or query, so that the host stays that of the test's server. */
const UNESCAPED = Array.from("!$'()*,-.:;=_~")

interface Case {
  readonly password: string
  /** The password as the URL has it. */
  readonly written: string
}

async function cases(unescaped: readonly string[]): Promise<Case[]> {
  const settings = { seed: seed(import.meta.url), numRuns: 2 * INPUT_ROUNDS }
  const encoded = await fc.sample(passwords(), settings)
  const plain = await fc.sample(passwords(unescaped), settings)
  return [
    ...encoded.map((password) => ({ password, written: encodeURIComponent(password) })),
    ...plain.map((password) => ({ password, written: password })),
  ]
}

async function exported(url: string): Promise<string> {
  const args = ['run', 'x', '--url', url, '-v', '-c', 'printf %s "$HOLDFAST_URL"']
  const { code, out, err } = await sandbox.holdfast(args).end()
  expect({ code, err }).toEqual({ code: 0, err: expect.not.stringMatching(PASSWORD_MARK) })
  return out
}

/** `form` has a `*` in place of the password. Only the last case of each round starts a process. */
async function expectHidden(
  form: string,
  address: string,
  all: readonly Case[],
  allow?: (password: string) => Promise<unknown>,
): Promise<void> {
  for (const [index, { password, written }] of all.entries()) {
    await allow?.(password)
    const url = form.replace('*', () => written)
    for (const line of ['doctor', 'doctor --json', 'status', 'list', 'show free', 'jobs']) {
      const { code, out, err } = await sandbox.runInProcess([...line.split(' '), '--url', url])
      expect(code, `${line} --url ${url}: ${err}`).toBeLessThan(2)
      expect(out + err).not.toMatch(PASSWORD_MARK)
      if (!line.endsWith('--json')) expect(out + err).toContain(address)
    }
    if (index % 4 === 3) expect(await exported(url)).toBe(form.replace('*', '***'))
  }
}

const timeout = 240_000 * INPUT_ROUNDS

describe('on Redis', { timeout }, () => {
  let server: RunningServer
  let host: string
  beforeAll(async () => {
    server = await startServer()
    host = new URL(server.url).host
  })
  afterAll(() => server?.stop())

  const allow = (password: string): Promise<unknown> =>
    server.call('acl', 'setuser', 'app', 'reset', 'on', `>${password}`, '~*', '&*', '+@all')

  it('hides a password before the host', async () =>
    await expectHidden(
      `redis://app:*@${host}/0?namespace=a`,
      server.url,
      await cases(UNESCAPED),
      allow,
    ))

  it('hides a password in the query, even after an @', async () =>
    await expectHidden(`${server.url}?sentinelPassword=*`, server.url, [
      ...(await cases([...UNESCAPED, '@'])).slice(1),
      { password: 'P@zqx', written: 'P@zqx' },
    ]))

  it.each(['', '/0?namespace=a&keyPrefix=b:', '?keyPrefix=cron@web1:'])(
    'exports a URL without a password unchanged: %j',
    async (rest) => {
      expect(await exported(server.url + rest)).toBe(server.url + rest)
    },
  )

  it('does not reveal the password postgres by masking it in a lock name', async () => {
    await allow('postgres')
    const args = ['run', 'postgres-backup', '-v', '--', 'true']
    const HOLDFAST_URL = `redis://app:postgres@${host}`
    const { code, err } = await sandbox.holdfast(args, { HOLDFAST_URL }).end()
    expect({ code, err }).toEqual({ code: 0, err: expect.stringContaining('"postgres-backup"') })
    expect(err).not.toContain('***')
  })
})

describe('on PostgreSQL', { tags: ['postgresql'], timeout }, () => {
  let server: RunningPostgres
  let url: URL
  let address: string
  beforeAll(async () => {
    server = await startPostgres()
    url = new URL(server.url)
    address = `postgres://${url.host}${url.pathname}`
  })
  afterAll(() => server?.[Symbol.asyncDispose]())

  it('hides a password before the host', async () =>
    await expectHidden(
      address.replace('//', `//${url.username}:*@`),
      address,
      await cases(UNESCAPED),
    ))

  it('hides a password in the query, even after an @', async () =>
    await expectHidden(`${address}?user=${url.username}&password=*`, address, [
      ...(await cases([...UNESCAPED, '@'])).slice(1),
      { password: 'P@zqx', written: 'P@zqx' },
    ]))

  it('names the right server and exports the URL unchanged if a parameter has an @', async () => {
    const given = `${address}?user=${url.username}&application_name=cron@web1`
    const { out } = await sandbox.runInProcess(['doctor', '--url', given])
    expect(out.split('\n')[0]).toBe(`postgres: ${address}`)
    expect(await exported(given)).toBe(given)
  })
})
