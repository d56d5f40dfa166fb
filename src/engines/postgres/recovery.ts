import type { Recovery } from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import type { PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { decodeRecovery, FIELD_SEPARATOR, joinFields, PROTOCOL } from './protocol.ts'
import { INSTALLED_VERSION, UPGRADE_ADVICE } from './schema.ts'

/** Before version 7, ending a pause also frees the owned locks that have yet to be restored. */
const KEEPS_OWNED_LOCKS = `(${INSTALLED_VERSION} >= 7)::text`

const OWNED = 'owned'

/** One statement, so that no crash can come between the check and the call. */
const END_UNLESS_OWNED = `CASE WHEN EXISTS (SELECT 1 FROM holdfast.long_lease
    WHERE pg_catalog.starts_with(about, '{"owner":') AND ends_us > holdfast.now_${PROTOCOL}())
  THEN '${OWNED}' ELSE holdfast.recovery_${PROTOCOL}($1) END`

export async function readRecovery(
  executor: Executor,
  task: PostgresTask,
): Promise<Recovery | null> {
  let longest: Recovery | null = null
  for (let cursor: string | undefined = ''; cursor !== undefined;) {
    const reply: string = await executor.call(task, 'recovery', joinFields(['page', cursor]))
    const fields = reply.split(FIELD_SEPARATOR)
    const found = decodeRecovery(fields)
    if (found?.scope === 'server') return found
    if (found !== null && found.remainingMs > (longest?.remainingMs ?? 0)) longest = found
    cursor = fields[2]
  }
  return longest
}

export async function endRecovery(executor: Executor, task: PostgresTask): Promise<boolean> {
  const reply = await ((await executor.evaluate(task, KEEPS_OWNED_LOCKS)) === 'true'
    ? executor.call(task, 'recovery', 'end')
    : executor.evaluate(task, END_UNLESS_OWNED, 'end'))
  if (reply !== OWNED) return reply !== ''
  if ((await readRecovery(executor, task)) === null) return false
  throw new EngineError({
    engine: 'postgres',
    ...task,
    outcome: 'none',
    transient: false,
    problem: `an owned lock is held, and the outdated schema could free it. ${UPGRADE_ADVICE}`,
  })
}
