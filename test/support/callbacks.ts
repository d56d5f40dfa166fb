import { type Engine, type Holdfast, type HoldfastOptions } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { webLocks } from 'holdfast/web-locks'
import type { Finding } from '../../src/core/contract/finding.ts'
import { type Rig, rig } from './simulation/rig.ts'

/** What every kind of callback receives. */
export type Work = (context: { readonly signal: AbortSignal }) => unknown

type Call = (holdfast: Holdfast, work: Work) => unknown

const FIRST_TICK = { everyMs: 1000, retries: 1, retryDelayMs: 0, onError: () => {} }

/** Every way to run a callback under the lock "m". Two calls of one kind exclude each other. */
export const CALLBACKS: Record<string, Call> = {
  run: (holdfast, work) => holdfast.mutex('m').run(work),
  'run with handover': (holdfast, work) => holdfast.mutex('m', { handover: true }).run(work),
  tryRun: (holdfast, work) => holdfast.mutex('m').tryRun(work, { timeoutMs: 600_000 }),
  semaphore: (holdfast, work) => holdfast.semaphore('m', { capacity: 1 }).run(work),
  write: (holdfast, work) => holdfast.readWriteLock('m').write.run(work),
  all: (holdfast, work) => holdfast.all(['m', 'n']).run(work),
  once: (holdfast, work) => holdfast.once('m', work),
  getOrCreate: (holdfast, create) => holdfast.mutex('m').getOrCreate({ get: () => null, create }),
  lead: (holdfast, work) => holdfast.election('m').lead(work),
  schedule: (holdfast, work) => schedule(holdfast, 'm', FIRST_TICK, work),
  'Web Locks': (holdfast, work) => webLocks(holdfast).request('m', (lock) => work(lock!)),
}

/** Makes a memory engine declare that other processes share its locks, as a server's does. */
export function declareShared(engine: Engine): void {
  Object.defineProperty(engine, 'guarantees', { value: { ...engine.guarantees, shared: true } })
}

/** A rig whose engines are shared, and whose warnings are collected instead of emitted. */
export function sharedRig(): Rig & { readonly warnings: Finding[] } {
  const base = rig()
  const warnings: Finding[] = []
  const process: Rig['process'] = (options?: HoldfastOptions) => {
    const created = base.process(options)
    declareShared(created.engine)
    Object.assign(created.holdfast.runtime, { emitWarning: (each: Finding) => warnings.push(each) })
    return created
  }
  return { ...base, process, warnings }
}
