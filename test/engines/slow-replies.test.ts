// @module-tag isolated
import { type ConnectOptions, connect, type Holdfast } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import { startRelay } from '../../scripts/servers/relay.mjs'
import { acquire, queueEntry } from '../../src/testing/contract/steps.ts'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'
import { clientKinds } from './redis/clients-support.ts'

const CONNECTING = { connectTimeoutMs: 60_000, requestTimeoutMs: 60_000 }
const RAISED = { commandTimeoutMs: 60_000 }

/** Relays that can hold back the servers' replies. */
class Network {
  #held: (() => void)[] | undefined

  async reach(url: string): Promise<string> {
    const relay = await startRelay(Number(new URL(url).port), ({ toClient }) => ({
      fromServer: (bytes) => this.#held?.push(() => toClient(bytes)) ?? toClient(bytes),
    }))
    onTestFinished(() => relay[Symbol.asyncDispose]())
    return relay.urlFor(url)
  }

  hold(): Disposable {
    const held: (() => void)[] = []
    this.#held = held
    return {
      [Symbol.dispose]: () => {
        this.#held = undefined
        for (const send of held) send()
      },
    }
  }
}

/** With the default timeouts, each error names the options. With `raised`, the call outlasts them. */
async function expectAdvice(
  network: Network,
  open: (options: ConnectOptions) => Promise<Holdfast>,
  raised: ConnectOptions = RAISED,
): Promise<void> {
  await using patient = await open({ ...CONNECTING, ...raised })
  await using plain = await until(() => open(CONNECTING), { what: 'a connection' })
  let waiting: Promise<unknown>
  {
    using _ = network.hold()
    // The engine does not retry, so this one request has to wait for its reply.
    waiting = patient.engine.inspect('a')
    // The first round's timeout closes the connection, so the second has to open one.
    for (let round = 0; round < 2; round++) {
      const calls = [plain.engine.inspect('a'), acquire(plain.engine, queueEntry('b'))]
      for (const message of await Promise.all(calls.map((call) => call.then(String, String))))
        for (const option of Object.keys(raised)) expect(message).toContain(option)
    }
  }
  expect(await waiting).toBeNull()
}

describe('the error for a slow reply names the option that waits for it', () => {
  it('on a Redis URL', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    const network = new Network()
    const url = await network.reach(server.url)
    await expectAdvice(network, (options) => connect(url, options))
  })

  it('on a Redis renewal, which its TTL limits too', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    const network = new Network()
    await using holdfast = await connect(await network.reach(server.url), {
      ...CONNECTING,
      ...RAISED,
    })
    // A reply that is still under way would keep the connection open.
    await holdfast.diagnose()
    using _ = network.hold()
    const renewal = holdfast.engine.renew([queueEntry('a', { ttlMs: 100 })])
    // This call fails only because the renewal's timeout closes the connection.
    const bystander = holdfast.engine.inspect('a').catch(String)
    await expect(renewal).rejects.toThrow(/did not reply.*commandTimeoutMs.*ttlMs/)
    expect(await bystander).toMatch(/did not reply.*commandTimeoutMs.*ttlMs/)
  })

  it('on a Redis check, which the time left does not limit', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    const network = new Network()
    await using holdfast = await connect(await network.reach(server.url), {
      ...CONNECTING,
      ...RAISED,
    })
    await holdfast.diagnose()
    using _ = network.hold()
    const check = { ...queueEntry('a', { ttlMs: 1, waitTtlMs: 2000 }), check: { startedAt: 0 } }
    await expect(holdfast.engine.renew([check])).rejects.toThrow('within 1100 ms')
  })

  it.for(clientKinds)('on $title', { tags: ['redis', 'full'] }, async (kind) => {
    await using server = await startServer()
    const network = new Network()
    const user = await kind.make({ port: Number(new URL(await network.reach(server.url)).port) })
    onTestFinished(() => user.close())
    // Instances with the same client and database share a connection.
    let database = 0
    await expectAdvice(network, (options) =>
      connect(user.client, { ...options, database: database++ }),
    )
  })

  it('on a quorum', { tags: ['redis'] }, async () => {
    const network = new Network()
    const urls: string[] = []
    while (urls.length < 3) {
      const server = await startServer()
      onTestFinished(() => server.stop())
      urls.push(await network.reach(server.url))
    }
    const open = (options: ConnectOptions) =>
      connect(`quorum:${urls.join()}`, { ...options, afterFailover: 'grant' })
    await expectAdvice(network, open, { ...RAISED, nodeTimeoutMs: 60_000 })
  })

  it('on MySQL', { tags: ['mysql'] }, async () => {
    await using server = await startMysql()
    const network = new Network()
    const url = await network.reach(server.url)
    await expectAdvice(network, (options) => connect(url, options))
  })

  it('on MongoDB', { tags: ['mongodb', 'full'] }, async () => {
    await using server = await startMongodb({ standalone: true })
    const network = new Network()
    const url = await network.reach(server.url)
    await expectAdvice(network, (options) => connect(url, options))
  })
})
