import { once } from 'node:events'
import { createConnection, createServer, type Socket } from 'node:net'
import type { Engine } from 'holdfast'
import {
  type ContractEnvironment,
  type ContractOptions,
  engineContract,
  type TestContext,
} from 'holdfast/testing'
import { describe, it } from 'vitest'
import { systemClock } from '../../../src/system/clock.ts'
import { Lane } from '../../support/network/lane.ts'
import { realTime } from './real-time.ts'

type FaultOptions = Required<Pick<ContractOptions, 'name' | 'start' | 'faults'>> &
  Pick<ContractOptions, 'guarantees'>

/** The tests that `faults` adds to the contract, by title. Other files run the rest of it. */
export function faultTests(options: FaultOptions): Map<string, () => Promise<void>> {
  const tests = new Map<string, () => Promise<void>>()
  const context: TestContext = {
    skip(note) {
      throw new Error(`Skipped: ${note}`)
    },
  }
  let group = ''
  engineContract({
    ...options,
    describe(title, body) {
      group = title
      body()
    },
    it: (title, body) => group === 'under faults' && tests.set(title, () => body(context)),
  })
  if (tests.size < options.faults.length) throw new Error('A declared fault has no test.')
  return tests
}

/** Declares those tests. */
export function faultContract(options: FaultOptions): void {
  describe(`${options.name} under faults`, () => {
    for (const [title, test] of faultTests(options)) it(title, test)
  })
}

export interface NetworkStore {
  /** The ports of the servers on 127.0.0.1. It is read for each new engine. */
  readonly ports: readonly number[]
  /** Creates an engine that connects only to these ports, without waiting for a connection. */
  open(ports: readonly number[]): Engine | Promise<Engine>
  /** The hook of the same name. `links` belong to the engines so far. */
  isolatePrimary?(links: readonly Link[]): Promise<() => Promise<void>>
  /** Stops any servers that belong to this environment. */
  stop?(): PromiseLike<unknown>
}

/** An environment with every fault hook, for any store that is reached over TCP. */
export function networkWorld(store: NetworkStore): ContractEnvironment {
  const engines = new Map<Link, Engine>()
  const open = async (link: Link): Promise<Engine> => {
    const engine = await store.open(await Promise.all(store.ports.map((to) => link.listen(to))))
    engines.set(link, engine)
    return engine
  }
  const disconnect = async (link: Link): Promise<void> => {
    const engine = engines.get(link)
    engines.delete(link)
    // Closed first, so that it does not reconnect, but a frozen engine cannot finish closing.
    const closing = engine?.close(0)
    link.close()
    await closing
  }
  return {
    ...realTime(systemClock),
    engine: () => open(new Link()),
    distantEngine: (latencyMs) => open(new Link({ latencyMs })),
    async freezingEngine(packets) {
      const link = new Link({ packets })
      return { engine: await open(link), frozen: link.frozen, disconnect: () => disconnect(link) }
    },
    ...(store.isolatePrimary && {
      isolatePrimary: async () => (await store.isolatePrimary?.([...engines.keys()])) as never,
    }),
    async stop() {
      await Promise.all([...engines.keys()].map(disconnect))
      await store.stop?.()
    },
  }
}

/** The network of one client: a TCP proxy for each server, which knows no protocol. */
export class Link {
  /** Resolves when the client tries to send more packets than it may. */
  readonly frozen: Promise<void>
  readonly #latencyMs: number
  readonly #blockedPorts = new Set<number>()
  readonly #lanes: Lane[] = []
  readonly #listeners: { close(): unknown }[] = []
  #packetsLeft: number
  #onFrozen: () => void = () => {}

  constructor({ latencyMs = 0, packets = Number.POSITIVE_INFINITY } = {}) {
    this.#latencyMs = latencyMs
    this.#packetsLeft = packets
    this.frozen = new Promise((resolve) => {
      this.#onFrozen = resolve
    })
  }

  /** Returns the port that leads to the server at `port`. */
  async listen(port: number): Promise<number> {
    const listener = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
      const server = createConnection({ port, host: '127.0.0.1', noDelay: true })
      this.#forward(client, server, port, 1)
      this.#forward(server, client, port, 0)
    })
    this.#listeners.push(listener)
    await once(listener.listen(0, '127.0.0.1'), 'listening')
    return (listener.address() as { port: number }).port
  }

  /** Silently stops the traffic with one server. */
  block(port: number): void {
    this.#blockedPorts.add(port)
  }

  close(): void {
    for (const listener of this.#listeners) listener.close()
    for (const lane of this.#lanes) lane.stop()
  }

  #forward(from: Socket, to: Socket, port: number, cost: 0 | 1): void {
    const lane = new Lane(to)
    this.#lanes.push(lane)
    const isOpen = (): boolean => this.#packetsLeft >= 0 && !this.#blockedPorts.has(port)
    from.on('data', (bytes: Buffer) => {
      this.#packetsLeft -= cost
      if (this.#packetsLeft < 0) this.#onFrozen()
      const pace = { delayMs: this.#latencyMs, bytesPerSecond: Number.POSITIVE_INFINITY }
      if (isOpen()) lane.send(bytes, pace)
    })
    // A frozen client cannot close its connection either, even if its own timeout tries to.
    from.on('end', () => isOpen() && lane.end())
    from.on('close', () => isOpen() && lane.close())
    from.on('error', () => {})
  }
}
