import { acquire } from '../../core/acquire/acquire.ts'
import { acquireAndStart } from '../../core/acquire/start.ts'
import { adopt } from '../../core/admin/adopt.ts'
import type { QueueEntry, Shape } from '../../core/contract/engine.ts'
import {
  AcquireTimeoutError,
  EngineError,
  LeaseLostError,
  QuorumError,
} from '../../core/contract/errors.ts'
import type { Finding } from '../../core/contract/finding.ts'
import { Lease } from '../../core/lease/lease.ts'
import type { Runtime } from '../../core/lease/runtime.ts'
import { WRAPPED_TICKS } from '../../core/lease/start-gate.ts'
import { checkName } from '../../core/options/options.ts'
import { onAbort } from '../../core/util/abort.ts'
import type { RedisClient } from '../../engines/redis/index.ts'
import { warn } from '../../system/warnings.ts'
import { asClient, holdfastOf } from '../holdfasts.ts'
import { LostLockError, TimeoutError } from './errors.ts'
import { holderOf, identityFor, isOwn } from './identity.ts'
import { type FaceSettings, type LockOptions, readOptions } from './options.ts'

/** What a lock is. */
export interface Target {
  readonly clients: readonly RedisClient[]
  /** For messages, as in the original. */
  readonly kind: string
  readonly name: string
  readonly shape: Shape
  readonly permits: number
}

/** As in the original, whose users find out when the first release ends the work of the others. */
const SHARED_OBJECT: Finding = {
  code: 'semaphore-object',
  severity: 'warning',
  seen: 'A semaphore of holdfast/redis-semaphore was acquired again while it was held.',
  endangers: 'One object holds once, so that calls which share it are not limited by it.',
  advice: 'Make an object for each call, or use holdfast.semaphore(name, { capacity }).run().',
}

/** What all locks of this door have in common. */
export abstract class Lock {
  readonly #target: Target
  readonly #settings: FaceSettings
  #identifier: string
  /** The identifier was used: the next acquisition draws another. */
  #used = false
  #external: boolean
  #lease: Lease | undefined
  #refreshing = false

  /** @internal */
  constructor(target: Target, options: LockOptions) {
    checkName(target.name)
    this.#target = target
    // Wrong clients and kinds that a quorum does not serve are told here.
    const { runtime: core } = holdfastOf(target.clients)
    core.assertSupports(target.shape.kind, target.name)
    this.#settings = readOptions(options, core.defaults)
    this.#external = this.#settings.external
    this.#identifier = this.#settings.identifier ?? core.random.identity()
  }

  /** Names the holder. Unless chosen, it is another one each time the lock is acquired again. */
  get identifier(): string {
    return this.#identifier
  }

  /** Whether the lock is held, computed from the clock at this moment. */
  get isAcquired(): boolean {
    return this.#lease?.held ?? false
  }

  /** Renews no more: the lock ends with `lockTimeout`, and `onLockLost` is not called. */
  stopRefresh(): void {
    this.#refreshing = false
    this.#lease?.lapse()
  }

  /**
   * Waits in the line for the lock. Rejects with `TimeoutError`, with the reason of `abortSignal`,
   * with `EngineError` when the only server cannot be reached, and with `ShapeError` when the key
   * holds something else. Servers of several that cannot be reached count as if it was taken there.
   */
  async acquire(abortSignal?: AbortSignal): Promise<void> {
    if (await this.tryAcquire(abortSignal)) return
    const { kind, name } = this.#target
    throw new TimeoutError(`Acquire ${kind} ${name} timeout`)
  }

  /** Like `acquire`, but resolves to whether the lock was granted in its time. */
  async tryAcquire(abortSignal?: AbortSignal): Promise<boolean> {
    try {
      return await this.#tryAcquire(abortSignal)
    } catch (error) {
      throw asClient(error)
    }
  }

  async #tryAcquire(abortSignal: AbortSignal | undefined): Promise<boolean> {
    const { runtime: core } = holdfastOf(this.#target.clients)
    if (this.#external) return await this.#adopt(core)
    if (this.isAcquired && this.#target.shape.kind === 'semaphore') {
      // It holds its permits already, and holds them once.
      warn(SHARED_OBJECT)
      await this.#lease?.renew()
      return true
    }
    return await this.#take(core, abortSignal)
  }

  /**
   * Gives the lock back, if it is still held. Rejects with `EngineError` when the server cannot be
   * reached; the release is then repeated in the background.
   */
  async release(): Promise<void> {
    const lease = this.#lease
    const external = this.#external
    this.#lease = undefined
    this.#refreshing = false
    this.#external = false
    try {
      if (lease !== undefined) await (isOwn(lease.identity) ? lease.release() : lease.giveBack())
      else if (external) await this.#releaseExternal()
    } catch (error) {
      throw asClient(error)
    }
  }

  async #take(core: Runtime, signal: AbortSignal | undefined): Promise<boolean> {
    const { lease: settings, patienceMs, identifier } = this.#settings
    let own = this.#identifier
    const nextPlace = (): QueueEntry => {
      if (this.#used) own = identifier ?? core.random.identity()
      this.#used = true
      return this.#place(core, identifier === undefined ? own : identityFor(identifier, core))
    }
    const endMs = core.clock.now() + patienceMs
    try {
      // A majority may come back while there is time.
      const throughOutages = this.#target.clients.length > 1
      const asked = { keeping: settings, signal, throughOutages }
      const answer = await acquireAndStart(core, {
        timeoutMs: patienceMs,
        signal,
        ticks: WRAPPED_TICKS,
        acquire: (timeoutMs) => acquire(core, { ...asked, place: nextPlace(), timeoutMs }),
        start: (granted) => granted,
      })
      if (!(answer instanceof Lease)) return false
      // Another call of this object may have been faster: it holds once.
      if (this.isAcquired) await answer.giveBack()
      else this.#keep(answer, own)
      return true
    } catch (error) {
      // As in the original: a server that does not answer has not voted.
      if (error instanceof AcquireTimeoutError || error instanceof QuorumError) return false
      // One whose answer takes longer than the caller waits is no failure either.
      const isSlow = error instanceof EngineError && error.cause === undefined && patienceMs > 0
      if (isSlow && core.clock.now() >= endMs) return false
      throw error
    }
  }

  async #adopt(core: Runtime): Promise<boolean> {
    const identity = await holderOf(core, this.#target.name, this.#identifier)
    if (identity === undefined) return false
    const lease = await adopt(core, this.#place(core, identity), this.#settings.lease)
    if (lease === null) return false
    this.#external = false
    this.#keep(lease, this.#identifier)
    return true
  }

  #keep(lease: Lease, identifier: string): void {
    this.#lease = lease
    this.#identifier = identifier
    this.#refreshing = this.#settings.lease.renew
    onAbort(lease.signal, () => this.#lost(lease))
  }

  async #releaseExternal(): Promise<void> {
    const { runtime: core } = holdfastOf(this.#target.clients)
    const identity = await holderOf(core, this.#target.name, this.#identifier)
    if (identity === undefined) return
    const place = this.#place(core, identity)
    await core.withRetry(() => core.engine.release(place, { force: !isOwn(identity) }))
  }

  #place(core: Runtime, identity: string): QueueEntry {
    const { name, shape, permits } = this.#target
    return core.createEntry({ name, shape, permits, settings: this.#settings.lease, identity })
  }

  #lost(lease: Lease): void {
    const { reason } = lease.signal as { reason: unknown }
    const isReported = this.#lease === lease && this.#refreshing
    if (!isReported || !(reason instanceof LeaseLostError)) return
    this.#refreshing = false
    const { kind, name } = this.#target
    const error = new LostLockError(`Lost ${kind} for key ${name}`, { cause: reason })
    // What it throws is a rejection that nobody handles, as in the original, and ends no timer.
    void (async () => this.#settings.onLockLost.call(this, error))()
  }
}
