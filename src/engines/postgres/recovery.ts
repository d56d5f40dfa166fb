import type { Recovery } from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import type { PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { decodeRecovery, FIELD_SEPARATOR, joinFields } from './protocol.ts'
import { UPGRADE_ADVICE } from './schema.ts'

/** Schema versions 1 and 2 lack `recovery_1`, and store their pause in `epoch`. */
const IS_OLD_SCHEMA = "(pg_catalog.to_regprocedure('holdfast.recovery_1(text)') IS NULL)::text"
const OLD_SCHEMA_PAUSE =
  'coalesce((SELECT closed_until_us - holdfast.now_1() FROM holdfast.epoch WHERE id = 1), 0)::text'

export async function readRecovery(
  executor: Executor,
  task: PostgresTask,
): Promise<Recovery | null> {
  const pause = await readOldSchemaPause(executor, task)
  if (pause !== undefined) return pause
  let longest: Recovery | null = null
  // Schema versions 3 and 4 read everything at once, and return no cursor.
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
  const pause = await readOldSchemaPause(executor, task)
  if (pause === undefined) return (await executor.call(task, 'recovery', 'end')) !== ''
  if (pause === null) return false
  throw new EngineError({
    engine: 'postgres',
    ...task,
    outcome: 'none',
    transient: false,
    problem: `the installed schema is too old to end a recovery pause. ${UPGRADE_ADVICE}`,
  })
}

/** Resolves to `undefined` if the schema is current. */
async function readOldSchemaPause(
  executor: Executor,
  task: PostgresTask,
): Promise<Recovery | null | undefined> {
  if ((await executor.evaluate(task, IS_OLD_SCHEMA)) !== 'true') return undefined
  const remainingMs = Math.ceil(Number(await executor.evaluate(task, OLD_SCHEMA_PAUSE)) / 1000)
  return remainingMs > 0 ? { remainingMs, scope: 'server' } : null
}
