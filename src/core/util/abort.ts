interface Subscription {
  readonly callbacks: Set<() => void>
  readonly listener: () => void
}

const subscriptions = new WeakMap<AbortSignal, Subscription>()

/**
 * Calls `callback` when `signal` aborts, and returns a function that unsubscribes. All callbacks
 * share one listener per signal, which avoids Node's leak warning above ten listeners.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const { callbacks, listener } = subscriptions.get(signal) ?? subscribe(signal)
  // The wrapper makes each registration of the same function independent.
  const wrapper = () => callback()
  callbacks.add(wrapper)
  return () => {
    callbacks.delete(wrapper)
    if (callbacks.size > 0 || subscriptions.get(signal)?.callbacks !== callbacks) return
    subscriptions.delete(signal)
    signal.removeEventListener('abort', listener)
  }
}

function subscribe(signal: AbortSignal): Subscription {
  const callbacks = new Set<() => void>()
  const listener = () => {
    subscriptions.delete(signal)
    for (const callback of callbacks) callback()
  }
  signal.addEventListener('abort', listener, { once: true })
  const subscription = { callbacks, listener }
  subscriptions.set(signal, subscription)
  return subscription
}

/** Like `AbortSignal.any`, but with a disposer, so that a long-lived signal retains nothing. */
export function anySignal(signals: readonly AbortSignal[]): readonly [AbortSignal, () => void] {
  const controller = new AbortController()
  const disposers: (() => void)[] = []
  for (const signal of signals) {
    const abort = () => controller.abort(signal.reason)
    if (signal.aborted) abort()
    else disposers.push(onAbort(signal, abort))
  }
  const dispose = () => {
    for (const unsubscribe of disposers) unsubscribe()
  }
  return [controller.signal, dispose]
}

/** Settles like `work`, or resolves to `undefined` as soon as the signal aborts. */
export function untilAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const stop = onAbort(signal, () => resolve(undefined))
    void work.then(resolve, reject).finally(stop)
  })
}

/** Settles like `work`, or rejects with the signal's reason. The work itself is not cancelled. */
export async function abortable<T>(
  signal: AbortSignal | undefined,
  work: () => T | PromiseLike<T>,
): Promise<T> {
  if (signal === undefined) return await work()
  signal.throwIfAborted()
  let unsubscribe!: () => void
  return await new Promise<T>((resolve, reject) => {
    unsubscribe = onAbort(signal, () => reject(signal.reason as Error))
    Promise.resolve(work()).then(resolve, reject)
  }).finally(() => unsubscribe())
}
