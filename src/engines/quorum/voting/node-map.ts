import type { Node } from './node.ts'

/** Something of some nodes. A seat has three of these with every take, and most stay empty. */
export class ByNode<T> {
  readonly #values: (T | undefined)[]
  #size: number

  constructor(from?: ByNode<T>) {
    this.#values = from === undefined ? [] : [...from.#values]
    this.#size = from?.size ?? 0
  }

  get size(): number {
    return this.#size
  }

  get({ index }: Node): T | undefined {
    return this.#values[index]
  }

  has(node: Node): boolean {
    return this.get(node) !== undefined
  }

  set(node: Node, value: T): void {
    if (!this.has(node)) this.#size += 1
    this.#values[node.index] = value
  }

  /** Says whether there was something. */
  delete(node: Node): boolean {
    if (!this.has(node)) return false
    this.#values[node.index] = undefined
    this.#size -= 1
    return true
  }

  clear(): void {
    this.#values.length = 0
    this.#size = 0
  }

  values(): T[] {
    return this.#values.filter((value) => value !== undefined)
  }
}
