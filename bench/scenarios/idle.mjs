import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { PEERS } from '../contenders/peers.mjs'
import { backends } from '../suite/backends.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

const waiters = {
  // The holder has its own process, so that a waiter cannot know locally that the lock is held.
  options: { processes: 2 },
  async start(workers) {
    await workers.run('holdShared')
    await workers.run('waitShared', { callers: 100 })
  },
}

const holders = {
  start: (workers) => workers.run('keepAlive', { locks: 1000 }),
}

/**
 * Counts commands for 10 seconds. The cases are nearly idle, so they run at the same time,
 * each on its own server.
 * @param {Context} context
 * @param {typeof holders & { options?: object }} load
 * @param {string[]} names
 */
async function countCommands(context, load, names) {
  const cases = await Promise.all(
    context
      .select('redis', names)
      .filter(({ kind }) => kind !== 'against')
      .map(async (contender) => {
        const backend = await backends.redis.start(context)
        const workers = await Workers.start(context, backend, contender, load.options)
        return { contender, backend, workers }
      }),
  )
  await Promise.all(cases.map(({ workers }) => load.start(workers)))
  await sleep(1500)
  return await Promise.all(
    cases.map(async ({ contender, backend, workers }) => {
      const sends = [...(contender.sends ?? []), 'hello']
      const before = await backend.usage(sends)
      const [{ ms, operations }] = await workers.run('observe', {
        durationMs: context.scaled(10_000),
      })
      const after = await backend.usage(sends)
      if (operations > 0) throw new Error(`${contender.name} granted a lock that was held.`)
      // A key with a tilde stores metadata, such as the fencing token.
      const held = (await backend.client.keys('*order:*')).filter(
        (key) => !key.includes('~'),
      ).length
      return {
        contender,
        samples: [{ perSecond: ((after.commands - before.commands) / ms) * 1000, held }],
      }
    }),
  )
}

const RENEWING_PEERS = [
  'redlock 5 beta',
  '@sesamecare-oss/redlock',
  'redis-semaphore',
  'redlock-universal',
]

/** @type {import('./index.mjs').Scenario[]} */
export const idleScenarios = [
  {
    name: 'waiting',
    title: 'Redis: traffic while 100 callers wait for a held lock',
    columns: { perSecond: 'Commands/s' },
    budgetMs: 16_000,
    fixedSize: true,
    run: (context) => countCommands(context, waiters, [HOLDFAST, ...PEERS]),
  },
  {
    name: 'renewals',
    title: 'Redis: renewal traffic of 1,000 locks with a TTL of 10 seconds',
    columns: { perSecond: 'Commands/s', held: 'Held at the end' },
    budgetMs: 13_000,
    run: (context) => countCommands(context, holders, [HOLDFAST, ...RENEWING_PEERS]),
  },
]
