import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import type { Transport } from './clients/base/transport.ts'
import { KeyGroups } from './key-groups.ts'
import type { Requests } from './requests.ts'
import { PROBE_MARKERS } from './shard-probe.ts'

function setUp(reply: () => number) {
  const server = { scripts: { epoch: 0 }, runs: 0 }
  const run = async () => {
    server.runs += 1
    return { reply: [reply()] }
  }
  const requests = { scripts: server.scripts, run } as unknown as Requests
  const groups = new KeyGroups({ keyPrefix: '', topology: 'single' } as Transport, requests, 'p:')
  return {
    server,
    groups,
    count: () => new Set(['{a}1', '{a}2', 'b'].map((name) => groups.of(name))).size,
    missCalls: async (): Promise<void> => {
      for (let call = 0; call < PROBE_MARKERS; call++) groups.noteMissed(call)
      await setImmediate()
    },
  }
}

it('groups all locks only while a probe shows that there is one server', async () => {
  const { server, count, missCalls } = setUp(() => 1)
  expect(count()).toBe(2)
  await missCalls()
  expect(count()).toBe(1)
  server.scripts.epoch += 1
  expect(count()).toBe(2)
})

it.each([
  ['finds a marker missing', () => 0],
  [
    'fails',
    () => {
      throw new Error('denied')
    },
  ],
])('keeps hash tags apart and backs off if a probe %s', async (_, reply) => {
  const { server, count, missCalls } = setUp(reply)
  await missCalls()
  const { runs } = server
  await missCalls()
  expect([count(), server.runs]).toEqual([2, runs])
})

it('narrows the groups from server to hash tag to lock after refusals', async () => {
  const { groups, count, missCalls } = setUp(() => 1)
  await missCalls()
  groups.separate(['b', 'b'], false)
  groups.separate(['{a}1', '{a}2'], true)
  expect(count()).toBe(1)
  groups.separate(['{a}1', 'b'], true)
  expect(count()).toBe(2)
  groups.separate(['{a}1', '{a}2'], false)
  expect(count()).toBe(3)
})
