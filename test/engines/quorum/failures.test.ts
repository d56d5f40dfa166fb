// @module-tag redis

import type { Holdfast } from 'holdfast'
import { withTimeWindows } from 'holdfast/testing'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import {
  type Nodes,
  open,
  openUnchecked,
  SETTINGS,
  startNodes,
  type Turn,
  takeTurns,
  violationsOf,
} from './support.ts'

let nodes: Nodes
const opened: Holdfast[] = []

beforeAll(async () => {
  nodes = await startNodes(5)
})
afterEach(async () => {
  for (const holdfast of opened.splice(0)) await holdfast.close()
})
afterAll(async () => {
  await nodes.stop()
})

/** Connecting must finish within nodeTimeoutMs, which these tests keep short. */
function connected(): Promise<Holdfast> {
  return withTimeWindows(({ scale, openWindow }) => {
    const nodeTimeoutMs = SETTINGS.nodeTimeoutMs * scale
    return openWindow(nodeTimeoutMs)(() =>
      open(nodes, { nodeTimeoutMs, commandTimeoutMs: nodeTimeoutMs }),
    )
  })
}

async function processes(count: number): Promise<Holdfast[]> {
  const made = await Promise.all(Array.from({ length: count }, connected))
  opened.push(...made)
  return made
}

interface Failure {
  readonly inject: () => Promise<void> | void
  readonly heal: () => Promise<void> | void
}

/** Faults that hit two of five nodes under load. */
const failures: Readonly<Record<string, Failure>> = {
  'two nodes are killed and restart empty': {
    inject: async () => {
      await Promise.all([nodes.servers[0]!.kill(), nodes.servers[3]!.kill()])
    },
    heal: async () => {
      await Promise.all([nodes.servers[0]!.start(), nodes.servers[3]!.start()])
    },
  },
  'two nodes are suspended': {
    inject: () => {
      nodes.servers[1]!.pause()
      nodes.servers[2]!.pause()
    },
    heal: () => {
      nodes.servers[1]!.resume()
      nodes.servers[2]!.resume()
    },
  },
  'two nodes silently drop traffic': {
    inject: () => {
      nodes.proxies[0]!.blackHole('both')
      nodes.proxies[4]!.blackHole('replies')
    },
    heal: () => {
      nodes.proxies[0]!.heal()
      nodes.proxies[4]!.heal({ stuck: 'drop' })
    },
  },
  'one node is cut off and another is slow': {
    inject: async () => {
      await nodes.proxies[0]!.refuse()
      nodes.proxies[0]!.dropConnections()
      nodes.proxies[2]!.delay({ requestMs: 60, replyMs: 60 })
    },
    heal: async () => {
      await nodes.proxies[0]!.accept()
      nodes.proxies[2]!.heal()
    },
  },
}

describe('while a minority of five nodes fails under load', () => {
  it.each(Object.entries(failures))(
    'locking continues safely: %s',

    async (name, failure) => {
      const clients = await processes(3)
      const turns: Turn[] = []
      let isStopped = false
      const work = Promise.all(clients.map((each) => takeTurns(each, name, turns, () => isStopped)))
      const more = async (count: number, what: string) => {
        const wanted = turns.length + count
        await until(() => turns.length >= wanted, { what, timeoutMs: 60_000 })
      }
      await more(10, 'turns before')
      await failure.inject()
      await more(20, 'turns while the nodes are unreachable')
      await failure.heal()
      await more(20, 'turns after they came back')
      isStopped = true
      await work
      expect(violationsOf(turns)).toEqual([])
    },
  )

  it('a held lease survives, and is restored on a node that lost it', async () => {
    const [a] = await processes(1)
    const lease = await a!.mutex('held').acquire({ ttlMs: 3_000 })
    const { fence } = lease
    await nodes.servers[0]!.restart({ keepData: false })
    const key = 'holdfast:held'
    await until(async () => (await nodes.servers[0]!.cli('get', key)) === lease.identity, {
      what: 'the lease to be back on the node that was restarted empty',
    })
    expect(lease.state).toBe('held')
    expect(lease.fence).toBe(fence)
    await lease.release()
    await until(async () => (await nodes.servers[0]!.cli('get', key)) === '', {
      what: 'the lease to be gone there too',
    })
  })
})

describe('while a majority of five nodes is unreachable', () => {
  it('reports which nodes did not reply, notifies holders, and recovers by itself', async () => {
    const a = await openUnchecked(nodes, { requestTimeoutMs: 500 })
    opened.push(a)
    await until(() => a.inspect('gone').then(() => true), { what: 'the connections' })
    const lease = await a.mutex('gone').acquire({ ttlMs: 1_500 })
    for (const at of [0, 1, 2]) nodes.servers[at]!.pause()
    const error: unknown = await a
      .mutex('other')
      .acquire({ timeoutMs: 10_000 })
      .catch((reason: unknown) => reason)
    expect(error).toMatchObject({ name: 'QuorumError', code: 'HOLDFAST_NO_QUORUM', lock: 'other' })
    const { votes } = error as { votes: { node: string; vote: string }[] }
    expect(JSON.parse(JSON.stringify(votes))).toMatchObject(
      nodes.proxies.map(({ port }, at) => ({
        node: `node ${port}`,
        vote:
          at < 3 ? expect.stringMatching(/late|failed/) : expect.stringMatching(/granted|failed/),
      })),
    )
    await until(() => lease.signal.aborted, { what: 'the loss to be reported' })
    expect(lease.held).toBe(false)
    for (const at of [0, 1, 2]) nodes.servers[at]!.resume()
    const next = await until(() => a.mutex('gone').acquire({ timeoutMs: 3_000 }), {
      what: 'the lock to be served again',
      timeoutMs: 60_000,
    })
    expect(next.fence).toBeGreaterThan(lease.fence)
  })

  it('connects only once a majority is reachable', async () => {
    for (const at of [0, 1, 2]) await nodes.servers[at]!.kill()
    await expect(open(nodes)).rejects.toMatchObject({ code: 'HOLDFAST_NO_QUORUM' })
    await nodes.servers[0]!.start()
    const holdfast = await connected()
    opened.push(holdfast)
    await (await holdfast.mutex('early').acquire()).release()
    await nodes.servers[1]!.start()
    await nodes.servers[2]!.start()
  })
})
