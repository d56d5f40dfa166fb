import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { PEERS } from '../contenders/peers.mjs'
import { backends } from '../suite/backends.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

export const ONE_PROCESS = '100 waiters, 1 process'

/** @param {number} processes */
const waiters = (processes) => ({
  workload: processes === 1 ? ONE_PROCESS : `100 waiters, ${processes} processes`,
  // The holder has its own process, so that a waiter cannot know locally that the lock is held.
  options: { processes: processes + 1 },
  async start(workers) {
    await workers.run('holdShared')
    await workers.run('waitShared', { callers: 100 / processes })
  },
})

const holders = {
  workload: '1,000 held locks',
  start: (workers) => workers.run('keepAlive', { locks: 1000 }),
}

/**
 * Counts commands for 10 seconds. The cases are nearly idle, so they run at the same time,
 * each on its own server.
 * @param {Context} context
 * @param {import('../contenders/index.mjs').Engine} engine
 * @param {[load: object, contenders: string[]][]} loads
 */
async function countCommands(context, engine, loads) {
  const cases = await Promise.all(
    loads.flatMap(([load, names]) =>
      context
        .select(engine, names)
        .filter(({ kind }) => kind !== 'against')
        .map(async (contender) => {
          const backend = await backends[engine].start(context, { countStatements: true })
          return {
            ...load,
            contender,
            backend,
            workers: await Workers.start(context, backend, contender, load.options),
          }
        }),
    ),
  )
  await Promise.all(cases.map(({ start, workers }) => start(workers)))
  await sleep(1500)
  return await Promise.all(
    cases.map(async ({ contender, workload, backend, workers }) => {
      const sends = [...(contender.sends ?? []), 'hello']
      const before = await backend.usage(sends)
      const [{ ms, operations }] = await workers.run('observe', {
        durationMs: context.scaled(10_000),
      })
      const after = await backend.usage(sends)
      if (operations > 0) throw new Error(`${contender.name} granted a lock that was held.`)
      // A key with a tilde stores metadata, such as the fencing token.
      const held = (await backend.client?.keys('*order:*'))?.filter(
        (key) => !key.includes('~'),
      ).length
      return {
        contender,
        workload,
        samples: [{ perSecond: ((after.commands - before.commands) / ms) * 1000, held }],
      }
    }),
  )
}

/**
 * @param {import('../contenders/index.mjs').Engine} engine
 * @returns {import('./index.mjs').Scenario}
 */
export function idleWaiters(engine) {
  return {
    name: `${engine}-idle`,
    title: `${backends[engine].label}: traffic while callers wait for a held lock`,
    columns: { perSecond: 'Queries/s' },
    budgetMs: 14_000,
    run: (context) => countCommands(context, engine, [[waiters(1), [HOLDFAST]]]),
  }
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
    title: 'Redis: traffic while callers wait for a held lock',
    columns: { perSecond: 'Commands/s' },
    budgetMs: 14_000,
    run: (context) =>
      countCommands(context, 'redis', [
        [waiters(1), [HOLDFAST, ...PEERS]],
        [waiters(10), [HOLDFAST]],
      ]),
  },
  {
    name: 'renewals',
    title: 'Redis: renewal traffic with a TTL of 10 seconds',
    columns: { perSecond: 'Commands/s', held: 'Held at the end' },
    budgetMs: 13_000,
    run: (context) => countCommands(context, 'redis', [[holders, [HOLDFAST, ...RENEWING_PEERS]]]),
  },
  {
    name: 'postgres-idle',
    aliases: ['postgres-standing'],
    title: 'PostgreSQL: traffic of waiters and of renewals',
    columns: { perSecond: 'Statements/s' },
    budgetMs: 15_000,
    run: (context) =>
      countCommands(context, 'postgres', [
        [waiters(1), [HOLDFAST, 'Holdfast, no listener']],
        [holders, [HOLDFAST]],
      ]),
  },
]
