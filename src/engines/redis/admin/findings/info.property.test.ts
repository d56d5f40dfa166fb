import { expect, it } from 'vitest'
import { forEachCase } from '../../../../../test/support/generated-cases.ts'
import { parseInfo } from './info.ts'
import { serverFindings } from './server.ts'

const FIELDS = {
  redis_version: ['7.0.15', '6.0.16', '5.0.7'],
  redis_mode: ['standalone', 'cluster', 'sentinel'],
  role: ['master', 'slave'],
  master_host: ['192.0.2.1'],
  master_port: ['6379'],
  cluster_enabled: ['0', '1'],
  connected_slaves: ['0', '2'],
  slave0: ['ip=2001:db8::1,port=6380,state=online,offset=1,lag=0'],
  min_slaves_good_slaves: ['0', '1'],
  maxmemory: ['0', '1000000'],
  used_memory: ['1000', '999999'],
  maxmemory_policy: ['noeviction', 'allkeys-lru', 'volatile-ttl'],
  evicted_keys: ['0', '9'],
  aof_enabled: ['0', '1'],
  executable: ['C:\\redis #1\\redis-server.exe'],
  constructor: ['1'],
}

const PIECES = ['', ':', '#', '=', ',', '.', '-1', '1e999', 'x', 'é', '__proto__', '"', ' a']

it('reads every field of INFO, and derives findings from any values', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const fields = draw
      .shuffled(Object.entries(FIELDS))
      .filter(() => draw.chance(0.8))
      .map(([name, usual]) => [name, draw.chance(0.8) ? draw.pick(usual) : draw.text(PIECES, 4)])
    const lines = fields.flatMap(([name, value]) => [
      ...draw.list(1, () => draw.pick(['', '# Server', '# role:slave', 'no colon', ':no name'])),
      `${name}:${value}`,
    ])
    const info = parseInfo(lines.join(draw.pick(['\r\n', '\n'])) + draw.pick(['', '\r\n']))
    expect([...info]).toEqual(fields)

    const topology = draw.pick(['single', 'sentinel', 'cluster'] as const)
    const findings = serverFindings(info, topology, draw.below(3), draw.pick(['none', 'pause']))
    for (const { seen, advice } of findings) expect(seen + advice).not.toMatch(/NaN|undefined/)
  })
})
