import type { Clock } from '../../core/contract/clock.ts'
import { DEFAULT_FENCE_TTL_MS } from '../shared/fence-ttl.ts'
import { Pruner } from '../shared/pruner.ts'
import type { Executor } from './executor.ts'

/** Calling a missing function would trigger a schema upgrade, which may not be allowed. */
const CAN_PRUNE = "(pg_catalog.to_regprocedure('holdfast.prune_1(text)') IS NOT NULL)::text"

/** See sql/functions/prune.sql. */
const FIRST_PAGE = '>'

export function createPruner(executor: Executor, clock: Clock): Pruner<string> {
  const task = { operation: 'prune', lock: undefined }
  return new Pruner<string>(clock, DEFAULT_FENCE_TTL_MS, async (cursor = FIRST_PAGE) => {
    if (cursor === FIRST_PAGE && (await executor.evaluate(task, CAN_PRUNE)) !== 'true') {
      return undefined
    }
    const next = await executor.call(task, 'prune', cursor)
    return next === FIRST_PAGE ? undefined : next
  })
}
