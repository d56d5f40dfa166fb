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

it('runs no statement in the transaction that a request carries along', async () => {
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
  const asked: unknown[] = []
  const pool = {
    totalCount: 0,
    async query(config: unknown) {
      asked.push(config)
      return reply('')
    },
  }
  const engine = postgres(pool, { commandTimeoutMs: 700 })
  await engine.inspect('job')
  const text = expect.stringContaining("inspect_1(E'job')")
  expect(asked.at(-1)).toEqual({ text })
  await engine.close()
})

it('bears the end of a connection that it took in place of one in a transaction', async () => {
  const cut = new Error('cut')
  const given: unknown[] = []
  const pool = {
    totalCount: 2,
    idleCount: 0,
    options: { max: 2 },
    query: async () => ({ rows: [{ answer: null, usable: 'true' }] }),
    connect(callback: (error: undefined, connection: object) => void) {
      const query = async () => reply('')
      const release = (error: unknown) => given.push(error)
      const connection = Object.assign(new EventEmitter(), {
        query,
        release,
        getTransactionStatus: () => 'I',
      })
      callback(undefined, connection)
      // What the server said last may have come together with what it said before.
      connection.emit('error', cut)
    },
  }
  const engine = postgres(pool)
  expect(await engine.inspect('job')).toBeNull()
  expect(given).toEqual([cut])
  await engine.close()
})

it('lets no request run after its caller gave up, whatever the answers before took', async () => {
  const clock = new SimulatedClock()
  const serverUs = (): number => 1e15 + clock.now() * 1000
  /** How long each request may take to the server. */
  const limits: number[] = []
  const client = {
    async query(text: string) {
      if (text.includes('time_')) return reply(serverUs())
      limits.push((Number(/;(\d+)'\)/.exec(text)?.[1]) - serverUs()) / 1000)
      // As while all connections of a pool are in use.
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

it('names no other lock where the schema cannot be made', async () => {
  const client = {
    async query(text: string) {
      if (!text.startsWith('DO')) return { rows: [{ usable: null }] }
      throw Object.assign(new Error('no'), { code: '42501' })
    },
  }
  const engine = postgres(client)
  const all = ['a', 'b', 'c'].map((name) => acquire(engine, queueEntry(name)))
  const refused = (await Promise.allSettled(all)).map((one) => 'reason' in one && one.reason)
  const itself = { operation: 'install', lock: undefined, outcome: 'none' }
  expect(refused).toMatchObject([itself, itself, itself])
  await engine.close()
})

it('takes no lock for those who gave up before their turn', async () => {
  const clock = new SimulatedClock()
  const asked: string[] = []
  const client = {
    async query(text: string) {
      if (text.includes('acquire')) asked.push(text)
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
  const before = asked.length
  expect(before).toBeLessThan(100)
  await clock.advance(5000)
  expect((await settled).filter(({ status }) => status === 'rejected').length).toBeGreaterThan(100)
  expect(asked).toHaveLength(before)
  await Promise.all([holdfast.close(), clock.advance(1000)])
})

it('takes a server that lacks something for no replica alone', async () => {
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
