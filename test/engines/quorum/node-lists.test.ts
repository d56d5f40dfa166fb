// @module-tag isolated
// @module-tag redis

import { connect, type Holdfast } from 'holdfast'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { nodeListKeys } from '../../../src/engines/redis/commands/keys.ts'
import { timesRun } from '../../support/clients/holdfasts.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { LONG_TIMEOUTS } from './support.ts'

let servers: RunningServer[]
const opened: Holdfast[] = []
const warnings: { code?: string; message: string }[] = []
const onWarning = (warning: Error & { code?: string }) => warnings.push(warning)

beforeAll(async () => {
  servers = await Promise.all(Array.from({ length: 4 }, () => startServer()))
  process.on('warning', onWarning)
})
afterEach(async () => {
  for (const holdfast of opened.splice(0)) await holdfast.close()
})
afterAll(async () => {
  process.off('warning', onWarning)
  await Promise.all(servers.map((server) => server.stop()))
})

async function open(list: readonly number[]): Promise<Holdfast> {
  const urls = list.map((at) => servers[at]!.url)
  const holdfast = await connect(`quorum:${urls.join(',')}`, LONG_TIMEOUTS)
  opened.push(holdfast)
  return holdfast
}

const listFindings = async (holdfast: Holdfast) =>
  (await holdfast.diagnose()).filter(({ code }) => code === 'quorum-lists')

/** Backdates a server's node ID, and deletes the node lists recorded on it. */
async function age(server: RunningServer, byMs: number): Promise<void> {
  const script =
    "local node = redis.call('zrange', KEYS[1], -1, -1)[1] " +
    "local name, at = string.match(node, '^(%S+) (%d+)$') " +
    "redis.call('del', KEYS[1], KEYS[2]) " +
    "return redis.call('zadd', KEYS[1], '+inf', name .. ' ' .. (tonumber(at) - ARGV[1]))"
  await server.call('eval', script, 2, ...nodeListKeys('holdfast:'), byMs)
}

describe('processes that use a quorum of real servers', () => {
  it('get a warning at connect if their node lists differ, unless only in order', async () => {
    // Give every node an ID, and backdate the IDs.
    for (const list of [
      [0, 1, 2],
      [1, 2, 3],
    ]) {
      await (await open(list)).close()
    }
    for (const server of servers) await age(server, 60_000)
    const one = await open([0, 1, 2])
    expect(await listFindings(one)).toEqual([])
    expect(await listFindings(await open([2, 0, 1]))).toEqual([])
    warnings.length = 0
    const other = await open([1, 3, 2])
    await until(() => warnings.length > 0, { what: 'the warning' })
    expect(warnings).toMatchObject([{ name: 'HoldfastWarning', code: 'quorum-lists' }])
    expect(warnings[0]!.message).toContain(`${process.pid} has a list of 3, without`)
    expect(warnings[0]!.message).toContain(String(servers[3]!.port))
    for (const each of [one, other]) {
      expect(await listFindings(each)).toMatchObject([{ severity: 'danger' }])
    }
  })

  it('can use locks without permission to record their node list', async () => {
    for (const server of servers.slice(0, 3)) {
      await server.call('flushall')
      const rules = ['on', '>pw', 'resetkeys', '~holdfast:*', '~{holdfast:[hj]*}~*', '&*', '+@all']
      await server.call('acl', 'setuser', 'narrow', 'reset', ...rules, '~*~history')
    }
    const urls = servers.slice(0, 3).map(({ port }) => `redis://narrow:pw@127.0.0.1:${port}`)
    const holdfast = await connect(`quorum:${urls.join(',')}`, LONG_TIMEOUTS)
    opened.push(holdfast)
    const lease = await holdfast.mutex('job').acquire()
    expect(lease.held).toBe(true)
    await lease.release()
    for (const server of servers.slice(0, 3)) {
      expect(await server.cli('keys', '{*quorum}~*')).toBe('')
      expect(await timesRun(server, 'evalsha')).toBeGreaterThan(0)
    }
  })
})
