import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import type { Context } from '../core/contract/context.ts'

const storage = new AsyncLocalStorage<unknown>()

/**
 * What asynchronous work of this process carries along, the same for every Holdfast: each storage
 * that was ever entered costs every promise of the program something, for ever. So only one kind of
 * thing may be carried, and who carries it has to tell its own from that of others.
 */
export function asyncContext<T>(): Context<T> {
  return storage as Context<T>
}

/**
 * Runs something apart from the call that it is for. Some libraries keep the transaction of a
 * request in its asynchronous context, and run in it whatever is asked of them there.
 */
export const runOutsideContext = <R>(work: () => R): R => outside.runInAsyncScope(work)

/** The context in which the module was loaded. */
const outside = new AsyncResource('Holdfast', { requireManualDestroy: true })
// It goes on working, and jest does not take it for a handle that somebody forgot to close.
outside.emitDestroy()
