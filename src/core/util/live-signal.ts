const CHECK: unique symbol = Symbol('check')

type LiveSignal = AbortSignal & { [CHECK]: () => unknown }

/** By original prototype: a polyfill or a test environment may replace `AbortController`. */
const prototypes = new WeakMap<object, object>()

function checked(original: object, key: 'aborted' | 'reason'): PropertyDescriptor {
  return {
    configurable: true,
    get(this: LiveSignal): unknown {
      this[CHECK]()
      return Reflect.get(original, key, this)
    },
  }
}

/** Not a subclass: some HTTP clients accept a signal by the name of its constructor. */
function extend(original: object): object {
  const live = Object.create(original, {
    aborted: checked(original, 'aborted'),
    reason: checked(original, 'reason'),
    throwIfAborted: {
      configurable: true,
      writable: true,
      value(this: LiveSignal): void {
        if (this.aborted) throw this.reason as Error
      },
    },
  }) as object
  prototypes.set(original, live)
  return live
}

/**
 * A controller whose signal calls `check` before every read, so that `check` can abort it when a
 * blocked event loop has kept a timer from doing so. It remains a native `AbortSignal`.
 */
export function liveController(check: () => unknown): AbortController {
  const controller = new AbortController()
  const signal = controller.signal as LiveSignal
  const original = Object.getPrototypeOf(signal) as object
  Object.setPrototypeOf(signal, prototypes.get(original) ?? extend(original))
  signal[CHECK] = check
  return controller
}
