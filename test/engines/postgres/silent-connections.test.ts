// @module-tag postgresql
/** Waiting for a busy pooler must not slow the recovery from connections that are dead. */
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Holdfast } from 'holdfast'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { startPgBouncer } from '../../support/servers/postgres.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { behindSlowRelay } from './slow-relay.ts'

const { database } = databases()

function poolOf(connectionString: string, max: number): pg.Pool {
  const pool = new pg.Pool({ connectionString, max, idleTimeoutMillis: 0 }).on('error', () => {})
  onTestFinished(() => (pool.ending ? undefined : pool.end()))
  return pool
}

const CLIENTS = Object.entries({
  'a URL': async (url: string) => url,
  'a pool of one': async (url: string) => `${url}?connection_limit=1`,
  'a pool of two': async (url: string) => poolOf(url, 2),
})

const openRelay = async () => await behindSlowRelay((await database('silent'))())

const openConnections = (holdfast: Holdfast) =>
  Promise.all(['a', 'b', 'c', 'd', 'e'].map((name) => holdfast.inspect(name)))

/** How long each attempt waited for a reply, according to its error, until one succeeded. */
async function timeoutsUntilReply({ engine }: Holdfast): Promise<number[]> {
  const timeouts: number[] = []
  while (timeouts.length < 10) {
    try {
      await engine.inspect('a')
      break
    } catch (error) {
      timeouts.push(Number(/no reply within (\d+) ms/.exec(String(error))?.[1]))
      // As in a real retry. The connection's timeout ends just after the call's.
      await sleep(250)
    }
  }
  return timeouts
}

describe('a dead connection costs one timeout', () => {
  it.each(CLIENTS)('with %s', (name, open) =>
    inStallWindow(200, async (scale) => {
      // A new connection must open within this time, even on a busy machine.
      const commandTimeoutMs = 3000 * scale
      const relay = await openRelay()
      await using holdfast = await connect(await open(relay.url), { commandTimeoutMs })
      // A timeout also discards the idle connections, even if it follows another.
      for (let round = 0; round < (name === 'a URL' ? 2 : 1); round++) {
        await openConnections(holdfast)
        relay.silenceConnections()
        expect(await timeoutsUntilReply(holdfast)).toEqual([commandTimeoutMs])
      }
    }),
  )

  it('after one slow reply', { tags: ['full'] }, () =>
    inStallWindow(200, async () => {
      const relay = await openRelay()
      await using holdfast = await connect(relay.url)
      const stalls = [sleep(4000)]
      relay.delay = () => stalls.pop()
      await Promise.all([holdfast.inspect('a'), sleep(4200)])
      relay.silenceConnections()
      expect(await timeoutsUntilReply(holdfast)).toEqual([1000])
    }),
  )
})

describe('a statement that waits for a late reply', { tags: ['full'] }, () => {
  it.each(['close() with a URL', "the end of the application's pool"])('is ended by %s', (end) =>
    inStallWindow(200, async () => {
      const relay = await openRelay()
      const pool = end.endsWith('pool') ? poolOf(relay.url, 2) : undefined
      const holdfast = await connect(pool ?? relay.url)
      relay.delay = () => new Promise(() => {})
      for (const name of ['discarded', 'kept']) {
        await expect(holdfast.engine.inspect(name)).rejects.toThrow('no reply')
      }
      const closed = holdfast.close().then(() => pool?.end())
      // Left alone, it would wait for five more timeouts.
      await until(() => relay.open === 0, { what: 'the connections to close', timeoutMs: 4000 })
      await closed
    }),
  )
})

describe('a lease survives', { tags: ['full'] }, () => {
  it.each(CLIENTS)('three losses of every connection, with %s', (name, open) =>
    inStallWindow(500, async () => {
      const relay = await openRelay()
      await using holdfast = await connect(await open(relay.url))
      const ttlMs = name === 'a URL' ? 3000 : 6000
      const { signal } = await holdfast.mutex('held').acquire({ ttlMs })
      for (let round = 0; round < 3; round++) {
        await openConnections(holdfast)
        relay.silenceConnections()
        expect(await sleep(ttlMs + 500, 'kept', { signal })).toBe('kept')
        expect(await holdfast.mutex('free').run(() => 'granted')).toBe('granted')
      }
    }),
  )

  // PgBouncer replaces a dead server connection only when its client disconnects.
  it.for(CLIENTS)('a failover behind PgBouncer, with %s', { tags: ['pgbouncer'] }, ([, open]) =>
    inStallWindow(500, async () => {
      const relay = await openRelay()
      const pooler = await startPgBouncer(relay, 'transaction', 3)
      onTestFinished(async () => await pooler[Symbol.asyncDispose]())
      const url = new URL(new URL(relay.url).pathname, pooler.url).href
      await using holdfast = await connect(await open(url))
      const application = poolOf(url, 3)
      await Promise.all([1, 2, 3].map(() => application.query('SELECT pg_sleep(1)')))
      const { signal } = await holdfast.mutex('held').acquire()
      relay.silenceConnections()
      expect(await sleep(12_000, 'kept', { signal })).toBe('kept')
    }),
  )
})
