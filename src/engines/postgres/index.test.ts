import { AsyncLocalStorage } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import { createHoldfast } from 'holdfast'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { sleep } from '../../core/contract/clock.ts'
import { acquire, queueEntry } from '../../testing/contract/steps.ts'
import { postgres } from './index.ts'
import { FIELD_SEPARATOR } from './protocol.ts'

/** The row of a successful statement. It also suits the first one, which inspects the client. */
function reply(answer: string | number): { rows: object[] } {
  return { rows: [{ answer: `=${answer}`, usable: 'true' }] }
}

it("runs no statement in the transaction of the caller's async context", async () => {
  const transaction = new AsyncLocalStorage<string>()
  const seen: unknown[] = []
  const client = {
    async query() {
      seen.push(transaction.getStore())
      return reply('')
    },
  }
  const engine = postgres(client)
  expect(await transaction.run('of the request', () => engine.inspect('job'))).toBeNull()
  expect(seen).toEqual([undefined, undefined])
  await engine.close()
})

it('sets no timeout on a pool with its own query method, which could discard a transaction', async () => {
  const sent: unknown[] = []
  const pool = {
    totalCount: 0,
    async query(config: unknown) {
      sent.push(config)
      return reply('')
    },
  }
  const engine = postgres(pool, { commandTimeoutMs: 700 })
  await engine.inspect('job')
  const text = expect.stringContaining("inspect_1(E'job')")
  expect(sent.at(-1)).toEqual({ text })
  await engine.close()
})

it('handles an error on a connection that replaces one that is in a transaction', async () => {
  const cut = new Error('cut')
  const releasedWith: unknown[] = []
  const pool = {
    totalCount: 2,
    idleCount: 0,
    options: { max: 2 },
    query: async () => ({ rows: [{ answer: null, usable: 'true' }] }),
    connect(callback: (error: undefined, connection: object) => void) {
      const query = async () => reply('')
      const release = (error: unknown) => releasedWith.push(error)
      const connection = Object.assign(new EventEmitter(), {
        query,
        release,
        getTransactionStatus: () => 'I',
      })
      callback(undefined, connection)
      // The server's error can arrive in the same packet as its previous message.
      connection.emit('error', cut)
    },
  }
  const engine = postgres(pool)
  expect(await engine.inspect('job')).toBeNull()
  expect(releasedWith).toEqual([cut])
  await engine.close()
})

it('ends each request deadline when the caller times out, even after slow replies', async () => {
  const clock = new SimulatedClock()
  const serverUs = (): number => 1e15 + clock.now() * 1000
  /** The time that each request has left to reach the server. */
  const limits: number[] = []
  const client = {
    async query(text: string) {
      if (text.includes('time_')) return reply(serverUs())
      limits.push((Number(/;(\d+)'\)/.exec(text)?.[1]) - serverUs()) / 1000)
      // Simulates a pool whose connections are all in use.
      await sleep(clock, 900)
      return reply(['held', serverUs(), 1, 1_000_000].join(FIELD_SEPARATOR))
    },
  }
  const engine = postgres(client, { clock })
  for (const name of ['a', 'b', 'c']) {
    await Promise.all([acquire(engine, queueEntry(name)), clock.advance(900)])
  }
  expect(limits).toEqual([1000, 1000, 1000])
  await engine.close()
})

it("reports a failed schema installation without naming another caller's lock", async () => {
  const client = {
    async query(text: string) {
      if (!text.startsWith('DO')) return { rows: [{ usable: null }] }
      throw Object.assign(new Error('no'), { code: '42501' })
    },
  }
  const engine = postgres(client)
  const all = ['a', 'b', 'c'].map((name) => acquire(engine, queueEntry(name)))
  const refused = (await Promise.allSettled(all)).map((one) => 'reason' in one && one.reason)
  const installError = { operation: 'install', lock: undefined, outcome: 'none' }
  expect(refused).toMatchObject([installError, installError, installError])
  await engine.close()
})

it('sends no acquire for callers that time out while their call is queued', async () => {
  const clock = new SimulatedClock()
  const sent: string[] = []
  const client = {
    async query(text: string) {
      if (text.includes('acquire')) sent.push(text)
      await sleep(clock, 100)
      const now = 1e15 + clock.now() * 1000
      const answer = text.includes('time_') ? now : ['held', now, 1, 1e7].join(FIELD_SEPARATOR)
      return reply(answer)
    },
  }
  const holdfast = createHoldfast({ engine: postgres(client, { clock }), clock })
  const names = Array.from({ length: 200 }, (_, at) => `${at}`)
  const all = names.map((name) => holdfast.mutex(name).acquire({ timeoutMs: 250 }))
  const settled = Promise.allSettled(all)
  await clock.advance(250)
  const before = sent.length
  expect(before).toBeLessThan(100)
  await clock.advance(5000)
  expect((await settled).filter(({ status }) => status === 'rejected').length).toBeGreaterThan(100)
  expect(sent).toHaveLength(before)
  await Promise.all([holdfast.close(), clock.advance(1000)])
})

it('reports an unsupported feature as either a replica or an incompatible server', async () => {
  const client = {
    async query() {
      throw Object.assign(new Error('unimplemented: SET in a function'), { code: '0A000' })
    },
  }
  const engine = postgres(client)
  await expect(engine.inspect('job')).rejects.toThrow(
    /is a replica, or is not fully compatible with PostgreSQL/,
  )
  await engine.close()
})
