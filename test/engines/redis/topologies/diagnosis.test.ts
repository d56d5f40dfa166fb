// @module-tag full
// @module-tag redis
import type { Finding } from 'holdfast'
import { connect, createHoldfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type RunningCluster, startCluster } from '../../../support/servers/cluster.ts'
import { startSentinel } from '../../../support/servers/sentinel.ts'
import { startReplica, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { clientKinds, type Observed, openCluster, openSentinel } from './support.ts'

/** Server settings that put no guarantee at risk. */
const DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always']

/** Without what a loaded machine adds, and the note that is always present. */
const summarize = (findings: readonly Finding[]): string[] =>
  findings
    .filter(({ code }) => !code.includes('latency') && code !== 'batching')
    .map(({ severity, code, seen }) => `${severity} ${code}: ${seen}`)

describe('a diagnosis of a Cluster', () => {
  let cluster: RunningCluster
  beforeAll(async () => {
    // A node that is gone must not stop the others.
    cluster = await startCluster({ args: [...DURABLE, '--cluster-require-full-coverage', 'no'] })
  })
  afterAll(() => cluster.stop())

  const addresses = (): string[] => cluster.addresses.map(({ host, port }) => `${host}:${port}`)
  async function diagnose(options: Parameters<typeof openCluster>[2] = {}): Promise<string[]> {
    const one = await openCluster('a URL', cluster, { requestTimeoutMs: 500, ...options })
    try {
      return summarize(await one.holdfast.diagnose())
    } finally {
      await one.close()
    }
  }

  it('finds nothing on a healthy Cluster', async () => {
    expect(await diagnose()).toEqual([])
    expect(await diagnose({ prefix: '' })).toEqual([])
  })

  it.each([0, 1, 2])('identifies primary %i as the one that evicts locks', async (at) => {
    const server = cluster.nodes[at]?.server
    await server?.call('config', 'set', 'maxmemory-policy', 'allkeys-lru')
    await server?.call('config', 'set', 'maxmemory', '100mb')
    const seen = 'maxmemory-policy is allkeys-lru, maxmemory is 104857600.'
    expect(await diagnose()).toEqual([`danger eviction: On ${addresses()[at]}: ${seen}`])
    await server?.call('config', 'set', 'maxmemory', '0')
    await server?.call('config', 'set', 'maxmemory-policy', 'noeviction')
  })

  it('identifies each primary on which the user lacks a permission', async () => {
    const rules = ['on', '>pw', '~*', '&*', '+@all']
    for (const [at, { server }] of cluster.nodes.entries()) {
      const less = at === 1 ? ['-zrank', '-spublish'] : []
      await server.call('acl', 'setuser', 'limited', ...rules, ...less)
    }
    const hosts = addresses().join(',')
    await using holdfast = await connect(`redis+cluster://limited:pw@${hosts}`)
    const findings = await holdfast.diagnose()
    const seen = (code: string) =>
      findings.filter((one) => one.code === code).map((one) => one.seen)
    const on = (text: string) => [expect.stringMatching(`^On ${addresses()[1]}: ${text} \\(`)]
    expect(seen('permission')).toEqual(on('The user lacks permission to run ZRANK'))
    expect(seen('publish-refused')).toEqual(on('.* notify waiters with SPUBLISH'))
  })

  it('reports missing replicas once for all primaries', async () => {
    const [target] = await diagnose({ replicas: { min: 1 } } as object)
    const everywhere = addresses().sort().join(', ')
    const seen = 'replicas.min is 1, and 0 replicas are connected to the server.'
    expect(target).toBe(`danger replica-target: On ${everywhere}: ${seen}`)
  })

  it('reports an unreachable primary by address, and its unserved slots', async () => {
    await using holdfast = await connect(`redis+cluster://${addresses().join(',')}`, {
      requestTimeoutMs: 500,
    })
    await holdfast.diagnose()
    const lost = cluster.nodes[2]
    await lost?.server.kill()
    for (const { server } of cluster.nodes.slice(0, 2))
      await server.call('config', 'set', 'cluster-node-timeout', 5000)
    await until(
      async () => {
        const findings = summarize(await holdfast.diagnose()).filter(
          (each) => !each.includes('trial'),
        )
        const gone = findings.find((each) => each.startsWith('danger unreachable: On '))
        const down = findings.find((each) => each.startsWith('danger cluster-down: On '))
        return gone?.includes(`${addresses()[2]}: `) && down?.includes('of 16384 slots')
      },
      { what: 'both to be found', timeoutMs: 60_000, everyMs: 200 },
    )
  })
})

describe('a diagnosis with replicas.min', () => {
  it('compares it with the number of connected replicas', async () => {
    await using primary = await startServer({ args: DURABLE })
    const url = (min: number): string => `${primary.url}?replicas=${min}&replicasTimeoutMs=900`
    const findingsFor = async (min: number, options = {}): Promise<string[]> => {
      await using holdfast = await connect(url(min), { requestTimeoutMs: 500, ...options })
      return summarize(await holdfast.diagnose()).filter((each) => !each.includes('trial-failed'))
    }
    const seen = 'replicas.min is 1, and 0 replicas are connected to the server.'
    expect(await findingsFor(1)).toEqual([`danger replica-target: ${seen}`])
    await using first = await startReplica(primary, { args: DURABLE })
    await until(async () => (await findingsFor(1)).length === 0, {
      what: 'the replica to be connected',
    })
    expect(await findingsFor(2)).toEqual([
      `danger replica-target: ${seen.replace('1, and 0', '2, and 1')}`,
    ])
    await using second = await startReplica(primary, { args: DURABLE })
    await until(async () => (await findingsFor(2)).length === 0, { what: 'both to be connected' })
    const partly = 'Holdfast waits for 1 of the 2 replicas of the server.'
    expect(await findingsFor(1)).toEqual([])
    expect(await findingsFor(1, { afterFailover: 'grant' })).toEqual([
      `note asynchronous-replicas: ${partly}`,
    ])
    expect([first.running, second.running]).toEqual([true, true])
  })
})

describe('a diagnosis behind Sentinels', () => {
  it('warns of a second primary unless grants require replicas', async () => {
    await using group = await startSentinel({ replicas: 1, downAfterMs: 30_000, args: DURABLE })
    const findingsFor = async (replicas: object): Promise<string[]> => {
      const one = await openSentinel('a URL', group, replicas)
      try {
        return summarize(await one.holdfast.diagnose())
      } finally {
        await one.close()
      }
    }
    const seen = 'min-replicas-to-write or min-replicas-max-lag is 0, and replicas.min is not set.'
    const warning = `warning second-primary: ${seen}`
    expect(await findingsFor({})).toContain(warning)
    expect(await findingsFor({ replicas: { min: 1, timeoutMs: 900 } })).toEqual([])
    const primary = await group.primary()
    await primary.call('config', 'set', 'min-replicas-to-write', 1)
    await until(async () => !(await findingsFor({})).includes(warning), {
      what: 'the setting to count',
    })
    expect(await findingsFor({})).toEqual([])
    await primary.call('config', 'set', 'min-replicas-max-lag', 0)
    expect(await findingsFor({})).toEqual([warning])
  })
})

describe('a diagnosis of min-replicas-max-lag', () => {
  const args = [...DURABLE, '--min-replicas-to-write', '1', '--min-replicas-max-lag', '597']
  const options = { afterFailover: 'wait' } as const
  async function findingsOf(opening: Promise<Observed>): Promise<string[]> {
    const one = await opening
    try {
      const findings = summarize(await one.holdfast.diagnose())
      return findings.filter((finding) => /second-primary|not-checked/.test(finding))
    } finally {
      await one.close()
    }
  }

  it('warns unless the primary stops 3 s before any Sentinel considers it down', async () => {
    await using group = await startSentinel({ replicas: 1, downAfterMs: 600_000, args })
    expect(await findingsOf(openSentinel('a URL', group, options))).toEqual([])

    await group.sentinels[1]?.call(
      'sentinel',
      'set',
      group.name,
      'down-after-milliseconds',
      599_999,
    )
    const seen = 'min-replicas-max-lag is 597 s, and down-after-milliseconds is 599999 ms.'
    const warning = `warning second-primary: ${seen}`
    for (const kind of clientKinds) {
      expect(await findingsOf(openSentinel(kind, group))).toEqual([warning])
    }
    const client = new Redis({
      sentinels: [...group.addresses],
      name: group.name,
      lazyConnect: true,
    })
    await using holdfast = createHoldfast({ engine: redis(client, options) })
    expect(summarize(await holdfast.diagnose())).toContain(warning)
    expect(await findingsOf(openSentinel('a URL', group, { afterFailover: 'grant' }))).toEqual([
      `note second-primary: ${seen}`,
    ])
    expect(await findingsOf(openSentinel('a URL', group, { replicas: { min: 1 } }))).toEqual([])

    for (const sentinel of group.sentinels) {
      await sentinel.call('acl', 'setuser', 'default', '-sentinel|master')
    }
    expect(await findingsOf(openSentinel('a URL', group, options))).toEqual([
      'warning not-checked: down-after-milliseconds cannot be read.',
    ])
  })

  it('compares it with the node timeout of a Cluster', async () => {
    await using cluster = await startCluster({ replicas: 1, nodeTimeoutMs: 600_000, args })
    expect(await findingsOf(openCluster('a URL', cluster, options))).toEqual([])
    for (const { server } of cluster.nodes) {
      await server.call('config', 'set', 'min-replicas-max-lag', 598)
    }
    expect(await findingsOf(openCluster('a URL', cluster, options))).toEqual([
      expect.stringMatching(/^warning second-primary: .*598 s, and cluster-node-timeout is 600000/),
    ])
  })
})
