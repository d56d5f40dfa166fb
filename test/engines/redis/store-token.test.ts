// @module-tag redis
import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { describeServers } from '../../support/servers/servers-under-test.ts'

const INCLUDE = new URL('../../../src/engines/redis/lua/includes/store-token.lua', import.meta.url)
const SCRIPT = `${readFileSync(INCLUDE, 'utf8')}
return tostring((store_token(KEYS[1], ARGV[1], ARGV[1] .. ' new', 60000)))`
const TOKEN = '1800000000000005'
const HOUR_MS = 3_600_000

describeServers('store_token', (name) => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer({ server: name })
  })
  afterAll(() => server.stop())

  const store = (key: string, token: string) => server.cli('eval', SCRIPT, '1', key, token)

  it.each(['1800000000000004', '1800000000000004 old', '999 old', 'text', ''])(
    'replaces %j',
    async (stored) => {
      await server.call('set', 'key', stored)
      expect(await store('key', TOKEN)).toBe('true')
      expect(await server.cli('get', 'key')).toBe(`${TOKEN} new`)
    },
  )

  it.each([
    ['an equal token', TOKEN, TOKEN],
    ['an equal token in a grant', `${TOKEN} old`, TOKEN],
    ['a greater token', '1800000000000006!1:2', TOKEN],
    ['a longer token, after the clock was reset to 1970', `${TOKEN} old`, '9000000'],
  ])('keeps %s for a day', async (_, stored, token) => {
    await server.call('set', 'key', stored, 'px', HOUR_MS)
    expect(await store('key', token)).toBe('false')
    expect(await server.cli('get', 'key')).toBe(stored)
    expect(Number(await server.cli('pttl', 'key'))).toBeGreaterThan(23 * HOUR_MS)
  })

  it('reports a key of another type, and leaves it unchanged', async () => {
    await server.call('rpush', 'list', 'item')
    expect(await store('list', TOKEN)).toBe('nil')
    expect(await server.cli('type', 'list')).toBe('list')
  })
})
