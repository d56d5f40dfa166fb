/** Required by the constructors that Web IDL does not expose. The package does not export it. */
export const CONSTRUCTOR_KEY: unique symbol = Symbol('holdfast')

/** Throws the error that browsers throw if user code calls the constructor. */
export function assertConstructorKey(key: unknown): void {
  if (key !== CONSTRUCTOR_KEY) throw new TypeError('Illegal constructor')
}

/** Makes a class look like a Web IDL interface: enumerable members and a `toStringTag`. */
export function defineInterface(target: { readonly prototype: object }, name: string): void {
  const { prototype } = target
  for (const member of Object.getOwnPropertyNames(prototype)) {
    if (member !== 'constructor') Object.defineProperty(prototype, member, { enumerable: true })
  }
  Object.defineProperty(prototype, Symbol.toStringTag, { value: name, configurable: true })
  Object.defineProperty(target, 'name', { value: name, configurable: true })
}
