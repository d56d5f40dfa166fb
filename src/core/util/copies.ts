// Bundlers can load several copies of the package into one process. See "Several copies in one
// process" in docs/internals/core.md.

/** Inlined because a bundle cannot read package.json. A test keeps the two equal. */
export const VERSION = '0.13.0'

/** Returns the state that all copies keep on `owner` under `key`, and creates it on first use. */
export function sharedState<T>(owner: object, key: string, create: () => T): T {
  const symbol = Symbol.for(`holdfast.${key}`)
  if (!Object.hasOwn(owner, symbol)) Object.defineProperty(owner, symbol, { value: create() })
  return (owner as Record<symbol, T>)[symbol] as T
}

/**
 * An `instanceof` that also matches the class with the same `holdfastClass` in another copy. A
 * subclass that only inherits that property, such as an application's, matches by identity alone.
 */
export function isInstance(value: unknown, type: { readonly prototype: unknown }): boolean {
  if (typeof value !== 'object' || value === null) return false
  try {
    const prototype: unknown = Object.getPrototypeOf(value)
    if (prototype === type.prototype) return true
    const id = classId((prototype as object | null)?.constructor)
    return (id !== undefined && id === classId(type)) || isInstance(prototype, type)
  } catch {
    // A callback can throw a proxy, or an object whose getters throw.
    return false
  }
}

function classId(type: object | undefined): unknown {
  return type && Object.hasOwn(type, 'holdfastClass')
    ? Reflect.get(type, 'holdfastClass')
    : undefined
}
