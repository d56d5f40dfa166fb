// @module-tag mongodb

import { afterAll, beforeAll } from 'vitest'
import { createEngineForUrl } from '../../../src/engines/mongodb/create.ts'
import { enableFailPoint } from '../../support/faults/fail-points.ts'
import {
  type MongodbMember,
  type RunningMongodb,
  startMongodb,
} from '../../support/servers/mongodb.ts'
import { until } from '../../support/until.ts'
import { faultContract, networkWorld } from './faults.ts'

const TIMEOUTS = { commandTimeoutMs: 10_000, connectTimeoutMs: 30_000 }

/** Without `directConnection`, the driver would discover the members and bypass the proxy. */
const open = ([port]: readonly number[]) =>
  createEngineForUrl(`mongodb://127.0.0.1:${port}/app?directConnection=true`, TIMEOUTS)

let server: RunningMongodb
beforeAll(async () => {
  server = await startMongodb()
})
afterAll(() => server[Symbol.asyncDispose]())

faultContract({
  name: 'mongodb',
  faults: ['freezingEngine', 'distantEngine'],
  start: async () => networkWorld({ ports: server.members.map(({ port }) => port), open }),
})

/** Asks each member in turn, since one that is behind cannot win. It saves the election timeout. */
function elect(members: readonly MongodbMember[]): Promise<MongodbMember> {
  const candidate = async () => {
    for (const member of members) {
      if ((await member.command({ hello: 1 }))['primary'] === member.host) return member
    }
    for (const member of members) {
      if (await member.command({ replSetStepUp: 1 }).catch(() => false)) return member
    }
    return undefined
  }
  return until(candidate, { what: 'a new primary', timeoutMs: 90_000, everyMs: 100 })
}

faultContract({
  name: 'a MongoDB replica set of three',
  faults: ['isolatePrimary'],
  async start() {
    const set = await startMongodb({ members: 3 })
    const primary = await set.primary()
    const others = set.members.filter((member) => member !== primary)
    const ports = [primary.port]
    return networkWorld({
      ports,
      open,
      async isolatePrimary() {
        // A frozen secondary would still find the primary's last writes in its socket buffer.
        const stopped = await enableFailPoint(others, 'stopReplProducer')
        return async () => {
          await stopped.entered()
          await primary.kill()
          await stopped.disable()
          ports[0] = (await elect(others)).port
        }
      },
      stop: () => set[Symbol.asyncDispose](),
    })
  },
})
