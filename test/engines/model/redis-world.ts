import type { ContractEnvironment } from 'holdfast/testing'
import type { Engine, Waiting } from '../../../src/core/contract/engine.ts'
import {
  acquire,
  enqueue,
  freshName,
  queueEntry,
  renew,
} from '../../../src/testing/contract/steps.ts'
import type { RunningServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { redisWorld } from '../contract/redis-world.ts'

/**
 * Simulates the passage of time by moving every stored timestamp back. The queue's keys keep their
 * TTL, which only cleans up after dead processes.
 */
const AGE = `
local ms = tonumber(ARGV[1])
local function age(text, from, to)
  local at = 0
  return (string.gsub(text, '%S+', function(word)
    at = at + 1
    local moves = at >= from and at <= to and word ~= '0'
    return moves and string.format('%.0f', word - ms) or nil
  end, to))
end
local function cut(key)
  local left = redis.call('PTTL', key) - ms
  if left <= 0 then return redis.call('DEL', key) end
  redis.call('PEXPIRE', key, left)
end
for _, key in ipairs(redis.call('KEYS', '*')) do
  local part = string.match(key, '~(%a+)$')
  if part == 'alive' or part == 'holders' then
    for _, member in ipairs(redis.call('ZRANGE', key, 0, -1)) do
      redis.call('ZINCRBY', key, -ms, member)
    end
  elseif part == 'leases' then
    local all = redis.call('HGETALL', key)
    for at = 1, #all, 2 do redis.call('HSET', key, all[at], age(all[at + 1], 3, 4)) end
  elseif part == 'fence' then
    redis.call('SET', key, age(redis.call('GET', key), 3, 4), 'KEEPTTL')
  end
  if not part or part == 'holders' or part == 'leases' then cut(key) end
end
`

/** An engine's first waiter polls once it is subscribed, and so reports a later status. */
export async function subscribed(engine: Engine): Promise<Engine> {
  const name = freshName()
  const [holder, waiter] = [queueEntry(name), queueEntry(name)]
  await acquire(engine, holder)
  await enqueue(engine, waiter)
  // A waiter without a subscription gets a short poll interval.
  await until(async () => ((await renew(engine, waiter)) as Waiting).lookMs > 1000, {
    what: 'the subscription',
  })
  await engine.release(waiter)
  await engine.release(holder)
  return engine
}

/** An environment whose engines are reused from one history to the next. */
export interface AgingWorld {
  /** The environment for the next history. Its `stop` throws if lock state is left behind. */
  start(): Promise<ContractEnvironment>
  /** Closes the engines, and throws if a subscription remains. */
  stop(): Promise<void>
}

/**
 * A real server and real connections, in simulated time. A pause is instant, so TTLs can be far
 * longer than a slow machine needs for a whole history.
 */
export async function agingWorld(server: RunningServer): Promise<AgingWorld> {
  const world = await redisWorld(server)
  const engines: Engine[] = []
  return {
    async start() {
      let next = 0
      return {
        ...world,
        async engine() {
          const at = next++
          engines[at] ??= await subscribed(await world.engine())
          return engines[at]
        },
        async advance(ms) {
          await server.call('eval', AGE, 0, ms)
        },
        async stop() {
          const keys = await server.cli('keys', '*')
          const left = keys
            .split('\n')
            .filter((key) => key !== '' && !/~(fence$|clock$|history$|result:|job:)/.test(key))
          await server.call('flushall')
          if (left.length > 0) throw new Error(`a history left ${left.join(', ')}`)
        },
      }
    },
    async stop() {
      await world.stop()
      await until(async () => (await server.cli('pubsub', 'channels')) === '', {
        what: 'every subscription to end',
      })
    },
  }
}
