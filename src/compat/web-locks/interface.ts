/** Who has it may make what pages only get. It is no part of the package. */
export const OWN: unique symbol = Symbol('holdfast')

/** Throws as a browser does when a program makes one by itself. */
export function assertOwn(key: unknown): void {
  if (key !== OWN) throw new TypeError('Illegal constructor')
}

/**
 * Gives a class the form of an interface in Web IDL, which differs from that of a class in
 * JavaScript: members can be enumerated, and the name of the interface is a value of the prototype.
 */
export function formInterface(made: { readonly prototype: object }, name: string): void {
  const { prototype } = made
  for (const member of Object.getOwnPropertyNames(prototype)) {
    if (member !== 'constructor') Object.defineProperty(prototype, member, { enumerable: true })
  }
  Object.defineProperty(prototype, Symbol.toStringTag, { value: name, configurable: true })
  Object.defineProperty(made, 'name', { value: name, configurable: true })
}
