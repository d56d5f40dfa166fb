import { describe, expect, it } from 'vitest'
import { SimulatedClock } from '../../../../testing/time/simulated-clock.ts'
import type { Address, Reply } from '../base/transport.ts'
import { Topology } from './topology.ts'

const slots = (primary: string, ...replicas: readonly string[]): Reply => [
  [0, 16_383, ...[primary, ...replicas].map((host) => [host, 7000, host])],
]
const noReply = new Promise<never>(() => {})

/** A Cluster whose nodes and DNS server reply as the test specifies. */
function setUp() {
  const clock = new SimulatedClock()
  const dns: { answer: () => Promise<readonly Address[]>; asked: number } = {
    answer: async () => [{ host: 'a', port: 7000 }],
    asked: 0,
  }
  const nodes = new Map<string, Reply>([['a:7000', slots('a', 'b')]])
  const topology = new Topology({
    options: { clock, connectTimeoutMs: 1000 },
    seeds() {
      dns.asked += 1
      return dns.answer()
    },
    translate: (address) => address,
    async querySlots(name) {
      const reply = nodes.get(name)
      if (reply === undefined) throw new Error(`${name} is gone`)
      return reply
    },
    onUpdate() {},
  })
  return { clock, dns, nodes, topology, owner: () => topology.map?.owner(0) }
}

describe('the slot map', () => {
  it('is refreshed from the known nodes, even if DNS does not respond', async () => {
    const { topology, dns, nodes, owner } = setUp()
    await topology.refresh()
    dns.answer = () => noReply
    nodes.delete('a:7000')
    nodes.set('b:7000', slots('b'))
    await topology.refresh()
    expect([owner(), dns.asked]).toEqual(['b:7000', 1])
  })

  it('is refreshed from newly resolved seeds if no known node responds', async () => {
    const { topology, dns, nodes, owner } = setUp()
    await topology.refresh()
    dns.answer = async () => [
      { host: 'a', port: 7000 },
      { host: 'c', port: 7000 },
    ]
    nodes.clear()
    nodes.set('c:7000', slots('c'))
    await topology.refresh()
    expect(owner()).toBe('c:7000')
  })

  it('is loaded once DNS recovers, even if an earlier lookup never returned', async () => {
    const { topology, clock, dns, owner } = setUp()
    dns.answer = () => noReply
    const refused = expect(topology.refresh()).rejects.toMatchObject({ kind: 'connection' })
    await clock.advance(1000)
    await refused
    dns.answer = async () => [{ host: 'a', port: 7000 }]
    await topology.refresh()
    expect(owner()).toBe('a:7000')
  })
})
