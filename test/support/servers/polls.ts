import { until } from '../until.ts'
import type { RunningServer } from './servers.ts'

/** Far more requests than a waiter makes in ten seconds just to renew its queue entry. */
const SEVERAL = 8

/**
 * Waits until a waiter has polled several times, as it does if the holder sends no notification.
 */
export async function waitForPolls(server: RunningServer): Promise<void> {
  const before = await scriptCalls(server)
  await until(async () => (await scriptCalls(server)) >= before + SEVERAL, {
    what: `${SEVERAL} polls within ten seconds`,
  })
}

/** How many scripts the server has run. */
async function scriptCalls(server: RunningServer): Promise<number> {
  const stats = await server.cli('info', 'commandstats')
  const counts = [...stats.matchAll(/cmdstat_eval(?:sha)?:calls=(\d+)/g)]
  return counts.reduce((sum, [, count]) => sum + Number(count), 0)
}
