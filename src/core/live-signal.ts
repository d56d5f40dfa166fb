const CHECK: unique symbol = Symbol('check')

type LiveSignal = AbortSignal & { [CHECK]: () => unknown }

const NATIVE: AbortSignal = AbortSignal.prototype

function checked(key: 'aborted' | 'reason'): PropertyDescriptor {
  return {
    configurable: true,
    get(this: LiveSignal): unknown {
      this[CHECK]()
      return Reflect.get(NATIVE, key, this)
    },
  }
}

/** Not a subclass: some HTTP clients accept a signal by the name of its constructor. */
const LIVE = Object.create(NATIVE, {
  aborted: checked('aborted'),
  reason: checked('reason'),
  throwIfAborted: {
    configurable: true,
    writable: true,
    value(this: LiveSignal): void {
      if (this.aborted) throw this.reason as Error
    },
  },
}) as object

/**
 * A controller whose signal calls `check` before every read, so that `check` can abort it when a
 * blocked event loop has kept a timer from doing so. It remains a native `AbortSignal`.
 */
export function liveController(check: () => unknown): AbortController {
  const controller = new AbortController()
  const signal = Object.setPrototypeOf(controller.signal, LIVE) as LiveSignal
  signal[CHECK] = check
  return controller
}
