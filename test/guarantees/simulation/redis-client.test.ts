import type { Socket } from 'node:net'
import { SimulatedClock } from 'holdfast/testing'
import { afterEach, describe, expect, it, vi } from 'vitest'
import type {
  Address,
  RedisFailure,
  Reply,
  Transport,
} from '../../../src/engines/redis/clients/base/transport.ts'
import { ClusterTransport } from '../../../src/engines/redis/clients/cluster/transport.ts'
import { ServerTransport } from '../../../src/engines/redis/clients/connection/server-transport.ts'
import type { Dial } from '../../../src/engines/redis/clients/protocol/connection.ts'
import { NotSent } from '../../../src/engines/redis/clients/protocol/failure.ts'
import { createDial } from '../../../src/engines/redis/clients/protocol/resp-connection.ts'
import { seed } from '../../support/random.ts'
import { Random } from '../chaos/random.ts'
import { SimulatedCluster } from './redis-cluster.ts'
import { SimulatedEndpoint } from './redis-endpoint.ts'

const CLIENTS = 3
const TIMEOUT_MS = 400
/** Keys in every slot range. */
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']

/** How long faults are injected, and how long the clients then have to recover. */
const FAULTS_MS = 20_000
const CALM_MS = 5000
/** The time to detect a dead subscriber connection, which is pinged every 5 s. */
const DETECTION_MS = 7000

/** Wraps connections so that they violate a guarantee. */
type Mutation = (dial: Dial) => Dial

interface Call {
  readonly id: string
  readonly sentAt: number
  settledAt?: number
  reply?: unknown
  failure?: RedisFailure
}

afterEach(() => {
  vi.restoreAllMocks()
})

/** The simulated servers, and a factory for their clients. */
interface Topology {
  readonly world: SimulatedCluster | SimulatedEndpoint
  readonly port: () => Transport
}

type Purpose = 'commands' | 'subscriptions' | 'shard'

const TOPOLOGIES = {
  'a Cluster'(clock: SimulatedClock, rng: Random, mutation: Mutation): Topology {
    const world = new SimulatedCluster(clock, rng)
    const profile = {
      client: 'simulated',
      keyPrefix: '',
      seeds: () => world.addresses,
      translate: (address: Address) => address,
      dial: (node: Address, purpose: Purpose) =>
        mutation(
          createDial(
            endpointOf(() => world.connect(node)),
            purpose,
          ),
        ),
    }
    return { world, port: () => new ClusterTransport(profile, { clock, connectTimeoutMs: 500 }) }
  },
  'one address whose servers switch roles'(
    clock: SimulatedClock,
    rng: Random,
    mutation: Mutation,
  ): Topology {
    const world = new SimulatedEndpoint(clock, rng)
    const dial = (purpose: Purpose) =>
      mutation(
        createDial(
          endpointOf(() => world.connect()),
          purpose,
        ),
      )
    const profile = {
      client: 'simulated',
      topology: 'single',
      keyPrefix: '',
      dialCommands: dial('commands'),
      dialSubscriptions: dial('subscriptions'),
    } as const
    return { world, port: () => new ServerTransport(profile, { clock, connectTimeoutMs: 500 }) }
  },
}

type TopologyName = keyof typeof TOPOLOGIES

const endpointOf = (makeSocket: () => Promise<Socket>) => () => ({
  socket: {},
  tls: false,
  createSocket: makeSocket,
})

/** Plays one history, and returns its violations. */
async function play(own: number, topology: TopologyName, mutation: Mutation = (dial) => dial) {
  const clock = new SimulatedClock()
  const rng = new Random(own)
  // Retry delays are jittered.
  vi.spyOn(Math, 'random').mockImplementation(() => rng.source.fraction())
  const { world, port: makePort } = TOPOLOGIES[topology](clock, rng, mutation)
  const ports = Array.from({ length: CLIENTS }, makePort)
  const received = world instanceof SimulatedEndpoint ? new Set<string>() : undefined
  for (const [index, port] of received === undefined ? [] : ports.entries()) {
    const message = (text: string) => void received?.add(text)
    port.subscribe(`client ${index}`, { message, ready() {}, broken() {} })
  }
  const calls: Call[] = []
  const call = (port: Transport, key = rng.pick(KEYS)): Call => {
    const made: Call = { id: `${calls.length}`, sentAt: clock.now() }
    calls.push(made)
    port.command('rpush', [key, made.id], { key, timeoutMs: TIMEOUT_MS }).then(
      (reply) => Object.assign(made, { reply, settledAt: clock.now() }),
      (failure: unknown) => Object.assign(made, { failure, settledAt: clock.now() }),
    )
    return made
  }
  for (let faultAt = 0; clock.now() < FAULTS_MS;) {
    if (clock.now() >= faultAt) {
      world.strike()
      faultAt = clock.now() + rng.between(50, 800)
    }
    for (let burst = Math.floor(rng.between(0, 4)); burst > 0; burst -= 1) {
      call(rng.pick(ports))
    }
    await clock.advance(rng.between(0, 30))
  }
  world.heal()
  await clock.advance(CALM_MS + (received === undefined ? 0 : DETECTION_MS))
  world.restoreIdle()
  const last = ports.flatMap((port) => KEYS.map((key) => call(port, key)))
  const listening = ports.map(async (port, index) => {
    if (received === undefined) return []
    const text = `for ${index}`
    try {
      const count = await port.command('publish', [`client ${index}`, text], { timeoutMs: 400 })
      await new Promise<void>((resolve) => void clock.setTimer(resolve, 50))
      return count === 1 && received.has(text)
        ? []
        : [`missed message: client ${index} of ${String(count)}`]
    } catch (error) {
      return [`missed message: client ${index}: ${String(error)}`]
    }
  })
  await clock.advance(2 * TIMEOUT_MS)
  const missed = (await Promise.all(listening)).flat()
  await Promise.all(ports.map((port) => port.close()))
  await clock.advance(CALM_MS)

  const violations = [...missed, ...calls.flatMap((made) => problemsOf(made, world))]
  for (const { id, failure } of last) {
    if (failure)
      violations.push(`no recovery: ${id} failed after the faults ended: ${failure.message}`)
  }
  if (clock.timers > 0) violations.push(`left behind: ${clock.timers} timers`)
  return { violations, calls: calls.length, connections: world.connections }
}

function problemsOf({ id, sentAt, settledAt, reply, failure }: Call, world: Topology['world']) {
  const runs = world.executions.get(id) ?? []
  const found: string[] = []
  if (settledAt === undefined) return [`never settled: ${id}`]
  const tookMs = settledAt - sentAt
  if (tookMs > TIMEOUT_MS + 1) found.push(`late: ${id} settled after ${tookMs} ms`)
  if (runs.length > 1) found.push(`duplicate execution: ${id} was run ${runs.length} times`)
  if (failure === undefined && reply !== runs[0]?.reply) {
    found.push(`wrong reply: ${id} got ${String(reply)} and not ${runs[0]?.reply}`)
  }
  if (failure?.mayHaveRun === false && runs.length > 0) {
    found.push(`false "not sent": ${id} was run, and is said not to have: ${failure.message}`)
  }
  return found
}

describe('the Redis client, in simulated time', () => {
  const HISTORIES = Number(process.env['HOLDFAST_PROTOCOL_HISTORIES'] ?? 10)

  it.each(Object.keys(TOPOLOGIES) as TopologyName[])(
    'runs each command at most once, reports it correctly and recovers on %s',
    async (topology) => {
      const first = seed(import.meta.url)
      const totals = { calls: 0, connections: 0 }
      for (let own = first; own < first + HISTORIES; own += 1) {
        const { violations, calls, connections } = await play(own, topology)
        const again = `HOLDFAST_SEED=${own} HOLDFAST_PROTOCOL_HISTORIES=1`
        const command = `${again} npx vitest run test/guarantees/simulation/redis-client.test.ts`
        expect(violations.slice(0, 5), `repeat with ${command}`).toEqual([])
        totals.calls += calls
        totals.connections += connections
      }
      console.log(`${HISTORIES} histories on ${topology}: ${JSON.stringify(totals)}`)
    },
    3_600_000,
  )

  it.each([
    ['an idle connection goes silent just before the faults end', 9003],
    ['requests arrive just as a server stall ends', 1_587_257_883],
  ])('has no violation if %s', async (_, own) => {
    expect((await play(own, 'a Cluster')).violations).toEqual([])
  })

  const mutations: Readonly<Record<string, Mutation>> = {
    'duplicate execution: ': (dial) => (watcher) => {
      const connection = dial(watcher)
      const send = connection.send.bind(connection)
      connection.send = (command) => {
        send(command)
        if (command.name === 'rpush') send({ ...command, onReply() {}, onError() {} })
      }
      return connection
    },
    'false "not sent": ': (dial) => (watcher) => {
      const connection = dial(watcher)
      const send = connection.send.bind(connection)
      connection.send = (command) => {
        if (command.name !== 'rpush') return send(command)
        command.onError(new NotSent('the connection is closed'))
        return send({ ...command, onReply() {}, onError() {} })
      }
      return connection
    },
    'wrong reply: ': (dial) => (watcher) => {
      const connection = dial(watcher)
      const send = connection.send.bind(connection)
      connection.send = (command) => {
        const answered = (reply: Reply) => command.onReply(Number(reply) + 1)
        const refused = command.onError.bind(command)
        const { name, args, asking } = command
        send(
          name === 'rpush' ? { name, args, asking, onReply: answered, onError: refused } : command,
        )
      }
      return connection
    },
  }
  it.each(Object.keys(mutations))('is caught by the checker if it has the bug %s', async (what) => {
    const { violations } = await play(1, 'a Cluster', mutations[what])
    expect(violations.some((violation) => violation.startsWith(what))).toBe(true)
  })

  it('is caught by the checker if it stays connected to a demoted primary', async () => {
    const stays: Mutation = (dial) => (watcher) => {
      const connection = dial(watcher)
      const send = connection.send.bind(connection)
      connection.send = (command) => {
        const { name, args, asking } = command
        const answered = (reply: Reply) => command.onReply(name === 'hello' ? [] : reply)
        const refused = () => command.onError(new Error('ERR it says something else'))
        send({ name, args, asking, onReply: answered, onError: refused })
      }
      return connection
    }
    const topology = 'one address whose servers switch roles'
    const histories = await Promise.all([1, 2, 3].map((own) => play(own, topology, stays)))
    const violations = histories.flatMap((history) => history.violations)
    expect(violations.some((violation) => violation.startsWith('no recovery: '))).toBe(true)
  })
})
