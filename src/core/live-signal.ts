const CHECK: unique symbol = Symbol('check')

type LiveSignal = AbortSignal & { readonly [CHECK]: () => unknown }

function read(signal: LiveSignal, key: 'aborted' | 'reason'): unknown {
  signal[CHECK]()
  return Reflect.get(AbortSignal.prototype, key, signal)
}

const MEMBERS: PropertyDescriptorMap = {
  aborted: {
    configurable: true,
    get(this: LiveSignal): unknown {
      return read(this, 'aborted')
    },
  },
  reason: {
    configurable: true,
    get(this: LiveSignal): unknown {
      return read(this, 'reason')
    },
  },
  throwIfAborted: {
    configurable: true,
    writable: true,
    value(this: LiveSignal): void {
      if (this.aborted) throw this.reason
    },
  },
}

/**
 * A controller whose signal calls `check` before every read, so that `check` can abort it when a
 * blocked event loop has kept a timer from doing so. It remains a native `AbortSignal`.
 */
export function liveController(check: () => unknown): AbortController {
  const controller = new AbortController()
  Object.defineProperty(controller.signal, CHECK, { value: check })
  Object.defineProperties(controller.signal, MEMBERS)
  return controller
}
