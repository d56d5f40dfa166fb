import type { Socket } from 'node:net'
import { SimulatedClock, seededRandom } from 'holdfast/testing'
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
import { seed } from '../../support/until.ts'
import { Chance } from './chance.ts'
import { ProtocolAddress } from './protocol-address.ts'
import { ProtocolWorld } from './protocol-world.ts'

const CLIENTS = 3
const TIMEOUT_MS = 400
/** Keys in every part of the slots. */
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']

/** How long faults go on, and how long after that everybody may take to be served again. */
const FAULTS_MS = 20_000
const CALM_MS = 5000
/** A connection that only listens may have fallen silent: it is asked every 5 s. */
const DEAF_MS = 7000

/** Makes connections that break a promise. */
type Spoil = (dial: Dial) => Dial

interface Call {
  readonly id: string
  readonly askedAt: number
  settledAt?: number
  reply?: unknown
  failure?: RedisFailure
}

afterEach(() => {
  vi.restoreAllMocks()
})

/** What strikes, and how a client is made there. */
interface Ground {
  readonly world: ProtocolWorld | ProtocolAddress
  readonly port: () => Transport
}

type Purpose = 'commands' | 'subscriptions' | 'shard'

const GROUNDS = {
  'a Cluster'(clock: SimulatedClock, chance: Chance, spoil: Spoil): Ground {
    const world = new ProtocolWorld(clock, chance)
    const profile = {
      client: 'simulated',
      keyPrefix: '',
      seeds: () => world.addresses,
      translate: (address: Address) => address,
      dial: (node: Address, purpose: Purpose) =>
        spoil(
          createDial(
            finding(() => world.connect(node)),
            purpose,
          ),
        ),
    }
    return { world, port: () => new ClusterTransport(profile, { clock, connectTimeoutMs: 500 }) }
  },
  'one address whose servers switch roles'(
    clock: SimulatedClock,
    chance: Chance,
    spoil: Spoil,
  ): Ground {
    const world = new ProtocolAddress(clock, chance)
    const dial = (purpose: Purpose) =>
      spoil(
        createDial(
          finding(() => world.connect()),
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

type GroundName = keyof typeof GROUNDS

const finding = (makeSocket: () => Promise<Socket>) => () => ({
  socket: {},
  tls: false,
  createSocket: makeSocket,
})

/** Plays one history, and returns the promises that were broken in it. */
async function play(own: number, ground: GroundName, spoil: Spoil = (dial) => dial) {
  const clock = new SimulatedClock()
  const chance = new Chance(seededRandom(own))
  // Pauses between two tries are jittered.
  vi.spyOn(Math, 'random').mockImplementation(() => chance.random.fraction())
  const { world, port: makePort } = GROUNDS[ground](clock, chance, spoil)
  const ports = Array.from({ length: CLIENTS }, makePort)
  const heard = world instanceof ProtocolAddress ? new Set<string>() : undefined
  for (const [index, port] of heard === undefined ? [] : ports.entries()) {
    const message = (text: string) => void heard?.add(text)
    port.subscribe(`client ${index}`, { message, ready() {}, broken() {} })
  }
  const calls: Call[] = []
  const call = (port: Transport, key = chance.of(KEYS)): Call => {
    const made: Call = { id: `${calls.length}`, askedAt: clock.now() }
    calls.push(made)
    port.command('rpush', [key, made.id], { key, timeoutMs: TIMEOUT_MS }).then(
      (reply) => Object.assign(made, { reply, settledAt: clock.now() }),
      (failure: unknown) => Object.assign(made, { failure, settledAt: clock.now() }),
    )
    return made
  }
  for (let faultAt = 0; clock.now() < FAULTS_MS; ) {
    if (clock.now() >= faultAt) {
      world.strike()
      faultAt = clock.now() + chance.between([50, 800])
    }
    for (let burst = Math.floor(chance.between([0, 4])); burst > 0; burst -= 1) {
      call(chance.of(ports))
    }
    await clock.advance(chance.between([0, 30]))
  }
  world.heal()
  await clock.advance(CALM_MS + (heard === undefined ? 0 : DEAF_MS))
  const last = ports.flatMap((port) => KEYS.map((key) => call(port, key)))
  const listening = ports.map(async (port, index) => {
    if (heard === undefined) return []
    const text = `for ${index}`
    try {
      const count = await port.command('publish', [`client ${index}`, text], { timeoutMs: 400 })
      await new Promise<void>((resolve) => void clock.setTimer(resolve, 50))
      return count === 1 && heard.has(text) ? [] : [`deaf: client ${index} of ${String(count)}`]
    } catch (error) {
      return [`deaf: client ${index}: ${String(error)}`]
    }
  })
  await clock.advance(2 * TIMEOUT_MS)
  const deaf = (await Promise.all(listening)).flat()
  await Promise.all(ports.map((port) => port.close()))
  await clock.advance(CALM_MS)

  const breaches = [...deaf, ...calls.flatMap((made) => problemsOf(made, world))]
  for (const { id, failure } of last) {
    if (failure) breaches.push(`not back: ${id} failed in calm times: ${failure.message}`)
  }
  if (clock.timers > 0) breaches.push(`left behind: ${clock.timers} timers`)
  return { breaches, calls: calls.length, connections: world.connections }
}

function problemsOf({ id, askedAt, settledAt, reply, failure }: Call, world: Ground['world']) {
  const runs = world.executions.get(id) ?? []
  const found: string[] = []
  if (settledAt === undefined) return [`never settled: ${id}`]
  const tookMs = settledAt - askedAt
  if (tookMs > TIMEOUT_MS + 1) found.push(`late: ${id} settled after ${tookMs} ms`)
  if (runs.length > 1) found.push(`twice: ${id} was run ${runs.length} times`)
  if (failure === undefined && reply !== runs[0]?.reply) {
    found.push(`another's answer: ${id} got ${String(reply)} and not ${runs[0]?.reply}`)
  }
  if (failure?.mayHaveRun === false && runs.length > 0) {
    found.push(`denied: ${id} was run, and is said not to have: ${failure.message}`)
  }
  return found
}

describe('the client of the protocol, in simulated time', () => {
  const HISTORIES = Number(process.env['HOLDFAST_PROTOCOL_HISTORIES'] ?? 10)

  it.each(Object.keys(GROUNDS) as GroundName[])(
    'keeps its promises on %s',
    async (ground) => {
      // The short run repeats one series: it judges a change, and finds no new faults by chance.
      if (process.env['HOLDFAST_PROTOCOL_HISTORIES'] === undefined) {
        process.env['HOLDFAST_SEED'] ??= '9000'
      }
      const first = seed(import.meta.url)
      const totals = { calls: 0, connections: 0 }
      for (let own = first; own < first + HISTORIES; own += 1) {
        const { breaches, calls, connections } = await play(own, ground)
        const again = `HOLDFAST_SEED=${own} HOLDFAST_PROTOCOL_HISTORIES=1`
        const command = `${again} npx vitest run test/guarantees/simulation/protocol.test.ts`
        expect(breaches.slice(0, 5), `repeat with ${command}`).toEqual([])
        totals.calls += calls
        totals.connections += connections
      }
      console.log(`${HISTORIES} histories on ${ground}: ${JSON.stringify(totals)}`)
    },
    3_600_000,
  )

  const spoils: Readonly<Record<string, Spoil>> = {
    'twice: ': (dial) => (watcher) => {
      const connection = dial(watcher)
      const send = connection.send.bind(connection)
      connection.send = (command) => {
        send(command)
        if (command.name === 'rpush') send({ ...command, onReply() {}, onError() {} })
      }
      return connection
    },
    'denied: ': (dial) => (watcher) => {
      const connection = dial(watcher)
      const send = connection.send.bind(connection)
      connection.send = (command) => {
        if (command.name !== 'rpush') return send(command)
        command.onError(new NotSent('the connection is closed'))
        return send({ ...command, onReply() {}, onError() {} })
      }
      return connection
    },
    "another's answer: ": (dial) => (watcher) => {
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
  it.each(Object.keys(spoils))('is caught where it breaks one: %s', async (what) => {
    const { breaches } = await play(1, 'a Cluster', spoils[what])
    expect(breaches.some((breach) => breach.startsWith(what))).toBe(true)
  })

  it('is caught where it stays with a server that is a replica now', async () => {
    const stays: Spoil = (dial) => (watcher) => {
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
    const ground = 'one address whose servers switch roles'
    const histories = await Promise.all([1, 2, 3].map((own) => play(own, ground, stays)))
    const breaches = histories.flatMap((history) => history.breaches)
    expect(breaches.some((breach) => breach.startsWith('not back: '))).toBe(true)
  })
})
