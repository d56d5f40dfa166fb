import { onInterruption } from '../../../core/lease/interruption.ts'
import { refuseMissingId } from '../../../core/once/once.ts'
import type { JsonResult } from '../../../core/once/result.ts'
import { checkWork } from '../../../core/options/options.ts'
import { Reentry } from '../../../core/runtime/reentry.ts'
import { sharedState } from '../../../core/util/copies.ts'
import { asyncContext } from '../../../system/context.ts'
import { type OnceInOptions, parseOptions } from './options.ts'
import { idOf, type ResultTable } from './table.ts'
import { traced } from './trace.ts'
import { type HasEnded, Turn, TurnPromise } from './turns.ts'
import { createClaim, decodeValue, encodeValue, redact } from './value.ts'

/** Names are reused, because the server keeps statistics for each text of a statement. */
const savepoints = sharedState(globalThis, 'onceIn.savepoints.1', () => ({
  count: 0,
  free: [] as string[],
}))

/** Return this very promise to the application: an `async` wrapper would hide who waits for it. */
export function runOnceIn<Transaction extends object, T>(
  tableOf: (transaction: Transaction) => ResultTable,
  transaction: Transaction,
  key: string,
  work: (transaction: Transaction) => T | PromiseLike<T>,
  options: OnceInOptions,
): Promise<JsonResult<T>> {
  const turn = new Turn(key, createClaim(), transaction)
  const outcome = run(tableOf as Call['tableOf'], turn, work as Call['work'], options)
  return TurnPromise.of(turn, outcome as Promise<JsonResult<T>>)
}

/** The validated arguments of a call. */
interface Call extends OnceInOptions {
  readonly tableOf: (transaction: object) => ResultTable
  readonly table: ResultTable
  readonly turn: Turn
  readonly id: string
  readonly work: (transaction: object) => unknown
}

async function run(
  tableOf: Call['tableOf'],
  turn: Turn,
  work: Call['work'],
  options: OnceInOptions,
): Promise<unknown> {
  try {
    const table = tableOf(turn.given)
    const id = idOf(turn.key)
    checkWork(work)
    const call = { tableOf, table, turn, id, work, ...parseOptions(options) }
    return await traced(table.engine, turn.key, (onClaim) => runOrReplay(call, onClaim))
  } finally {
    turn.leave()
  }
}

async function runOrReplay(call: Call, onClaim: () => void): Promise<unknown> {
  const { tableOf, table, turn, id, work, fingerprint, keepMs, onReplay } = call
  const { key, claim } = turn
  const leases = new Reentry(asyncContext()).leases ?? []
  const expiry = keepMs === undefined ? 'NULL' : `${table.now} + ${keepMs}`
  let own: ReturnType<typeof encodeValue> | undefined
  const runWork = async (inner: object): Promise<string> => {
    onClaim()
    const result = await turn.runWork(inner, () => work(inner))
    // The work may have stopped early at the signal of an enclosing job or lock.
    for (const { signal } of leases) onInterruption(signal, () => signal.throwIfAborted())()
    own = encodeValue(key, result, fingerprint)
    return own.value
  }
  const [identity = ''] = await table.query(`SELECT ${table.identity} AS answer`)
  const value = await turn.take(identity, endCheckOf(table), async (transaction) => {
    const { attempt } = transaction === turn.given ? table : tableOf(transaction)
    // A call that outlives its transaction must not find the savepoint of the connection's next user.
    const savepoint = savepoints.free.pop() ?? `holdfast_${savepoints.count++}`
    let hasEnded = false
    const onEnded = (): void => void (hasEnded = true)
    try {
      return await attempt({ savepoint, identity, id, claim, expiry, work: runWork, onEnded })
    } catch (cause) {
      const error = own === undefined ? cause : redact(cause, own.value)
      if (hasEnded) turn.failEarlier(error)
      throw error
    } finally {
      savepoints.free.push(savepoint)
    }
  })
  if (own !== undefined) return own.copy
  const result = decodeValue(key, value, fingerprint)
  refuseMissingId({ key, fingerprint })
  onReplay?.()
  return result
}

/** On MySQL, a connection's transactions share an identity, but a rollback removes the claim. */
function endCheckOf({ engine, query }: ResultTable): HasEnded | undefined {
  if (engine !== 'mysql') return undefined
  return async (key, claim) => {
    const [value] = await query(`SELECT value AS answer FROM holdfast_result
      WHERE id = '${idOf(key)}' FOR UPDATE SKIP LOCKED`)
    return value !== claim
  }
}
