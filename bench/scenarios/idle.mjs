import { setTimeout as sleep } from 'node:timers/promises'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { PEERS } from '../contenders/peers.mjs'
import { backends } from '../suite/backends.mjs'
import { Workers } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** They share one process. */
const IDLE_WAITERS = 100

/**
 * Counts commands for 10 seconds. The cases are nearly idle, so they run at the same time,
 * each on its own server.
 * @param {Context} context
 */
async function countCommands(context) {
  const cases = await Promise.all(
    context
      .select('redis', [HOLDFAST, ...PEERS])
      .filter(({ kind }) => kind !== 'against')
      .map(async (contender) => {
        const backend = await backends.redis.start(context)
        // The holder has its own process, so that a waiter cannot know locally that the lock is held.
        const workers = await Workers.start(context, backend, contender, { processes: 2 })
        return { contender, backend, workers }
      }),
  )
  await Promise.all(
    cases.map(async ({ workers }) => {
      await workers.run('holdShared')
      await workers.run('waitShared', { callers: IDLE_WAITERS })
    }),
  )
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
      return {
        contender,
        samples: [{ perSecond: ((after.commands - before.commands) / ms) * 1000 }],
      }
    }),
  )
}

/** @type {import('./index.mjs').Scenario[]} */
export const idleScenarios = [
  {
    name: 'waiting',
    title: `Redis: traffic while ${IDLE_WAITERS} callers wait for a held lock`,
    columns: { perSecond: 'Commands/s' },
    budgetMs: 16_000,
    fixedSize: true,
    run: countCommands,
  },
]
