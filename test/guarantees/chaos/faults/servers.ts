/** Faults of any engine that has servers. A second one often arrives during the recovery. */
import { type Fault, type Faults, fault } from '../fault.ts'
import { EVERY_CALL } from '../history.ts'

const onReplica = (action: 'stall' | 'disconnect'): Fault =>
  fault({ needs: ['replica'], uses: ['replica'], weight: 4 }, async (context) => {
    const replica = await context.replica(context.random)
    context.affects(replica.dependents)
    const undo = await replica[action]()
    await context.wait(3000, 30_000)
    await undo()
  })

export const faults: Faults = {
  crash: fault(
    { restMs: 15_000, needs: ['primary'], uses: ['server'], family: 'server failure', weight: 4 },
    async (context) => {
      const server = await context.primary(context.random)
      context.breaks(server.crashBreaks)
      await server.crash()
      await context.wait(0, 1500)
      context.expectPause()
      await server.start()
    },
  ),

  'clean-restart': fault(
    { restMs: 5000, needs: ['primary'], uses: ['server'] },
    async (context) => {
      const server = await context.primary(context.random)
      if (server.shutDown === undefined) context.breaks(server.crashBreaks)
      await (server.shutDown?.() ?? server.crash())
      // Only PostgreSQL can tell that it has lost nothing.
      if (!context.postgres) context.expectPause()
      await server.start()
    },
  ),

  'server-suspended': fault({ needs: ['primary'], uses: ['server'] }, async (context) => {
    const server = await context.primary(context.random)
    await server.suspend()
    await context.wait(200, 4000)
    server.resume()
  }),

  failover: fault(
    { needs: ['replica'], uses: ['server'], family: 'server failure', weight: 6 },
    async (context) => {
      const replica = await context.replica(context.random)
      context.affects(replica.dependents)
      // Often the replica has missed the primary's last seconds.
      const reconnect = context.random.chance(0.6) ? await replica.disconnect() : undefined
      await context.wait(500, 10_000)
      context.breaks(replica.failoverBreaks)
      context.affects([EVERY_CALL])
      await replica.promote(context.expectPause).finally(reconnect)
    },
  ),

  'replica-stalled': onReplica('stall'),

  'replica-disconnected': onReplica('disconnect'),

  'server-replaced': fault(
    { needs: ['replacement'], uses: ['server'], family: 'server failure', weight: 3 },
    async ({ replacement, affects, breaks, expectPause, wait }) => {
      await wait(0, 15_000)
      affects([EVERY_CALL])
      breaks(replacement.breaks)
      await replacement.install(expectPause)
    },
  ),

  'server-clock-step': fault({ needs: ['clock'], uses: ['clock'] }, async (context) => {
    const ms = context.random.pick([-1, 1]) * context.random.integer(100, 3000)
    context.breaks(['Steady server clock'])
    context.clock.step(ms)
    await context.wait(500, 4000)
    context.clock.step(-ms)
    // Until then, tokens and deadlines can be ahead of the clock.
    await context.wait(Math.abs(ms), Math.abs(ms))
  }),

  'forced-release': fault({ restMs: 3000 }, async ({ operator, random, affects, breaks }) => {
    affects([])
    await using holdfast = await operator()
    const { names } = await holdfast.list()
    if (names.length === 0) return
    const name = random.pick(names)
    affects([{ lock: name }])
    breaks(['No forced release'], name)
    await holdfast.forceRelease(name)
  }),
}
