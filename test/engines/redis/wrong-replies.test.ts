// @module-tag redis

import { randomUUID } from 'node:crypto'
import { connect, EngineError, type Holdfast } from 'holdfast'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { FrameReader } from '../../support/network/resp.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'

/** Valid RESP, which none of the calls below can take for a result. */
const WRONG = ['$-1\r\n', '+secret\r\n', '*0\r\n', '*2\r\n$5\r\ntaken\r\n$-1\r\n']

const CALLS: Record<string, (holdfast: Holdfast) => Promise<unknown>> = {
  run: (holdfast) => holdfast.mutex('a').run((lease) => lease.renew().then(() => 'done')),
  batch: (holdfast) =>
    Promise.all(['a', 'b', 'c'].map((name) => holdfast.mutex(name).run(() => 1))),
  semaphore: (holdfast) => holdfast.semaphore('s', { capacity: 2 }).run(() => 'done'),
  once: (holdfast) => holdfast.once(randomUUID(), () => 'done'),
  inspect: async (holdfast) => (await holdfast.inspect('held'))?.holders.length,
  status: async (holdfast) => (await holdfast.status()).problems,
  recovery: (holdfast) => holdfast.recovery(),
  diagnose: async (holdfast) => Array.isArray(await holdfast.diagnose()),
}

let server: RunningServer

beforeAll(async () => {
  server = await startServer()
  await server.call('set', 'holdfast:held', 'other')
})
afterAll(() => server.stop())

/** A connection whose next replies can be replaced. */
async function relayed(options: { commandTimeoutMs?: number } = {}) {
  const next = { reply: '', after: -1 }
  const relay = await startRelay(server.port, (link) => {
    const reader = new FrameReader()
    return {
      fromServer(bytes) {
        for (const { raw } of reader.push(bytes))
          link.toClient(next.after-- === 0 ? next.reply : raw)
      },
    }
  })
  const holdfast = await connect(`redis://127.0.0.1:${relay.port}`, { ttlMs: 60_000, ...options })
  const close = async (): Promise<void> => {
    await holdfast.close()
    await relay[Symbol.asyncDispose]()
  }
  return { holdfast, next, [Symbol.asyncDispose]: close }
}

it.each(Object.entries(CALLS))(
  '%s gives its result or a worded error, whichever reply has the wrong shape',
  async (_, call) => {
    await using connection = await relayed()
    const { holdfast, next } = connection
    const expected = await call(holdfast)
    for (const reply of WRONG) {
      // The loop ends with the first position that the call does not reach.
      for (let position = 0; next.after < 0; position++) {
        Object.assign(next, { reply, after: position })
        const outcome = await call(holdfast).catch((error: unknown) => error)
        const context = `${JSON.stringify(reply)} at ${position}`
        if (!(outcome instanceof Error)) expect(outcome, context).toEqual(expected)
        else {
          expect(outcome, context).toBeInstanceOf(EngineError)
          expect(outcome, context).toMatchObject({ outcome: 'unknown', transient: true })
          expect(outcome.message, context).toMatch(/unexpected reply.*proxy/)
          expect(outcome.message, context).not.toContain('secret')
        }
      }
      next.after = -1
    }
  },
)

it.each([...WRONG, ':0\r\n', ':1\r\n', '*1\r\n$4\r\nheld\r\n'])(
  'does not take %j for a grant',
  async (reply) => {
    await using connection = await relayed()
    const { holdfast, next } = connection
    const mutex = holdfast.mutex('held')
    expect(await mutex.tryAcquire()).toBeNull()
    Object.assign(next, { reply, after: 0 })
    await expect(mutex.tryAcquire()).resolves.toBeNull()
    expect(next.after).toBeLessThan(0)
  },
)

it.each([...WRONG, ':0\r\n', '*2\r\n:1\r\n*1\r\n$4\r\nheld\r\n'])(
  'keeps a lease whose renewal gets the reply %j',
  async (reply) => {
    // A timeout would add a request to the count.
    await using connection = await relayed({ commandTimeoutMs: 30_000 })
    const { holdfast, next } = connection
    await using lease = await holdfast.mutex(randomUUID()).acquire()
    await lease.renew()
    Object.assign(next, { reply, after: 0 })
    await lease.renew()
    // The reply did not count as a renewal either, so a second request followed.
    expect(next.after).toBe(-2)
    expect(lease.signal.aborted).toBe(false)
  },
)
