import type { Clock } from '../../core/contract/clock.ts'
import { DEFAULT_FENCE_TTL_MS } from '../shared/fence-ttl.ts'
import { Pruner } from '../shared/pruner.ts'
import type { Executor } from './executor.ts'
import type { Handshake } from './handshake.ts'

/** See sql/functions/prune.sql. */
const FIRST_PAGE = '>'

export function createPruner(
  executor: Executor,
  handshake: Handshake,
  clock: Clock,
): Pruner<string> {
  const task = { operation: 'prune', lock: undefined }
  return new Pruner<string>(clock, DEFAULT_FENCE_TTL_MS, async (cursor = FIRST_PAGE) => {
    if (handshake.isDue) await handshake.share(task)
    const next = await executor.call(task, 'prune', cursor)
    return next === FIRST_PAGE ? undefined : next
  })
}
