// @module-tag redis
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { describeServers } from '../../support/servers/servers-under-test.ts'
import { engineModel } from './model.ts'
import { type AgingWorld, agingWorld } from './redis-world.ts'

/** The number of histories per server. */
const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 60)

/** Far longer than any history takes, so that only a simulated pause expires an entry. */
const SHORT_MS = 60_000

describeServers('the redis engine', (name) => {
  let server: RunningServer
  let world: AgingWorld
  beforeAll(async () => {
    server = await startServer({ server: name })
    world = await agingWorld(server)
  })
  afterAll(async () => {
    await server.stop()
  })

  it(
    'matches the reference queue on random histories, and leaves no state behind',
    async () => {
      const { seed, steps, inconclusive } = await engineModel({
        name: `redis (${name})`,
        start: () => world.start(),
        kinds: ['mutex', 'semaphore', 'read-write', 'election'],
        runs: RUNS,
        file: 'test/engines/model/redis.test.ts',
        shortMs: SHORT_MS,
        concurrent: true,
      })
      await world.stop()
      console.log(`${name}: seed ${seed}, ${RUNS} histories, ${steps} steps compared`)
      expect(inconclusive).toBe(0)
      expect(steps).toBeGreaterThan(RUNS * 5)
    },
    60_000 + RUNS * 2000,
  )
})
