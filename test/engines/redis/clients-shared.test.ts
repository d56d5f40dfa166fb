// @module-tag full
// @module-tag redis
import { createHoldfast, type Holdfast } from 'holdfast'
import { type RedisOptions, redis } from 'holdfast/redis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { clientKinds } from './clients-support.ts'

let server: RunningServer
beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

/** Excludes the connection that runs CLIENT LIST. */
const connections = async (): Promise<number> =>
  (await server.cli('client', 'list')).trim().split('\n').length - 1

describe.each(clientKinds)('Holdfast instances on one $title client', (kind) => {
  it('share two connections among 200 instances, which the last one closes', async () => {
    const user = await kind.make({ port: server.port })
    // Otherwise the check for select() would open the connection of a lazy GLIDE client.
    await user.connect()
    const before = await connections()
    const make = (options?: RedisOptions): Holdfast =>
      createHoldfast({ engine: redis(user.client, options) })
    const all = Array.from({ length: 200 }, () => make())
    for (const [at, holdfast] of all.entries()) {
      expect(await holdfast.mutex(`job ${at}`).run(() => at)).toBe(at)
    }
    // Each listens on a channel of its own.
    const order: number[] = []
    const runs = all.slice(0, 20).map((holdfast, at) => {
      return holdfast.mutex('job').run(() => order.push(at))
    })
    await Promise.all(runs)
    expect(order.toSorted((a, b) => a - b)).toEqual(runs.map((_, at) => at))
    expect((await connections()) - before).toBe(2)

    const [last, ...others] = all as [Holdfast, ...Holdfast[]]
    const lease = await last.mutex('kept').acquire()
    await Promise.all(others.map((holdfast) => holdfast.close()))
    expect(await lease.renew().then(() => lease.held)).toBe(true)
    await expect(others[0]?.mutex('job').tryAcquire()).rejects.toMatchObject({
      code: 'HOLDFAST_CLOSED',
    })
    const alone = async () => (await connections()) - before === 1
    await until(alone, { what: 'the subscription to end, since nobody listens' })
    await last.close()
    await until(async () => (await connections()) === before, { what: 'the connections to end' })

    // A later instance opens new connections.
    const next = make()
    expect(await next.mutex('job').tryAcquire()).not.toBeNull()
    await next.close()
    user.close()
  })

  it('stay isolated if their database or prefix differs', async () => {
    const user = await kind.make({ port: server.port })
    const options: RedisOptions[] = [{ database: 1 }, { database: 2 }, { prefix: 'other:' }, {}]
    const all = options.map((each) => createHoldfast({ engine: redis(user.client, each) }))
    const leases = await Promise.all(all.map((holdfast) => holdfast.mutex('one').tryAcquire()))
    expect(leases.every((lease) => lease !== null)).toBe(true)
    await Promise.all(all.map((holdfast) => holdfast.close()))
    user.close()
  })
})
