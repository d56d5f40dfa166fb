const CHECK: unique symbol = Symbol('check')

/** `isAssertion` is set for `throwIfAborted`, which precedes a write. */
type Check = (isAssertion: boolean) => unknown

type LiveSignal = AbortSignal & { [CHECK]: Check }

/** Keyed by the original prototype, because polyfills and tests may replace `AbortController`. */
const prototypes = new WeakMap<object, object>()

function checkedGetter(original: object, key: 'aborted' | 'reason'): PropertyDescriptor {
  return {
    configurable: true,
    get(this: LiveSignal): unknown {
      this[CHECK](false)
      return Reflect.get(original, key, this)
    },
  }
}

/** Not a subclass: some HTTP clients accept a signal by the name of its constructor. */
function createLivePrototype(original: object): object {
  const live = Object.create(original, {
    aborted: checkedGetter(original, 'aborted'),
    reason: checkedGetter(original, 'reason'),
    throwIfAborted: {
      configurable: true,
      writable: true,
      value(this: LiveSignal): void {
        this[CHECK](true)
        if (Reflect.get(original, 'aborted', this) === true) throw this.reason as Error
      },
    },
  }) as object
  prototypes.set(original, live)
  return live
}

function createController(): AbortController {
  const controller = new AbortController()
  const { signal } = controller
  const original = Object.getPrototypeOf(signal) as object
  Object.setPrototypeOf(signal, prototypes.get(original) ?? createLivePrototype(original))
  return controller
}

/**
 * A controller whose signal calls `check` before every read, so that `check` can abort it when a
 * blocked event loop has kept a timer from doing so. It remains a native `AbortSignal`.
 */
export function liveController(
  check: Check,
  controller: AbortController = createController(),
): AbortController {
  const signal = controller.signal as LiveSignal
  signal[CHECK] = check
  return controller
}

/** Supplies live controllers, of which one can be created in advance. */
export class LiveControllers {
  #spare: AbortController | undefined

  take(check: Check): AbortController {
    const spare = this.#spare
    this.#spare = undefined
    return liveController(check, spare)
  }

  /** Signals are slow to create, so do it while waiting for a reply instead of under a lock. */
  prepare(): void {
    this.#spare ??= createController()
  }
}
