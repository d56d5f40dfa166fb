import type { Holdfast, HoldfastOptions } from 'holdfast'
import { type LockManager, type WebLocksOptions, webLocks } from 'holdfast/web-locks'
import { until } from '../../support/until.ts'

/** Creates Holdfast instances that share one engine, as separate processes would. */
export interface Backend {
  holdfast(options?: Omit<HoldfastOptions, 'clock' | 'random'>): Promise<Holdfast>
  stop(): Promise<void>
}

/** The lock managers of one test. A unique prefix isolates it from other tests. */
export class Page {
  readonly holdfasts: Holdfast[] = []
  readonly prefix: string
  readonly #backend: Backend
  static #count = 0

  constructor(backend: Backend) {
    this.#backend = backend
    this.prefix = `origin ${++Page.#count}:`
  }

  /** A manager with its own Holdfast, as in a separate process. */
  async manager(options: WebLocksOptions = {}): Promise<LockManager> {
    const holdfast = await this.#backend.holdfast({ ttlMs: 2000 })
    this.holdfasts.push(holdfast)
    return webLocks(holdfast, { prefix: this.prefix, ...options })
  }

  async close(): Promise<void> {
    await Promise.all(this.holdfasts.map((holdfast) => holdfast.close()))
  }
}

/** A promise and how to settle it. */
export interface Gate {
  readonly opened: Promise<void>
  open(): void
}

export function gate(): Gate {
  let open = (): void => undefined
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open: () => open() }
}

/** A lock that is held until `release`, and its request's promise. */
export interface Held {
  release(): Promise<void>
  readonly request: Promise<string>
}

/** Requests a lock and resolves when it is held. */
export async function keep(
  manager: LockManager,
  name: string,
  options: { mode?: 'shared'; steal?: true } = {},
): Promise<Held> {
  const held = gate()
  const done = gate()
  const request = manager.request(name, options, async () => {
    held.open()
    await done.opened
    return 'kept'
  })
  request.catch(() => undefined)
  await Promise.race([held.opened, request])
  return {
    request,
    async release() {
      done.open()
      await request
    },
  }
}

/** The error that a promise rejects with. */
export async function rejection(promise: Promise<unknown>): Promise<Error> {
  try {
    await promise
  } catch (error) {
    return error as Error
  }
  throw new Error('expected a rejection')
}

/** Resolves once `count` requests are pending for the name. */
export async function pending(manager: LockManager, name: string, count: number): Promise<void> {
  await until(
    async () => {
      const state = await manager.query()
      return state.pending.filter((each) => each.name === name).length === count
    },
    { what: `${count} pending requests for ${name}` },
  )
}

export const never = (): never => {
  throw new Error('the callback must not be called')
}
