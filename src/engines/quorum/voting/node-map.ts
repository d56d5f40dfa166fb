import type { Node } from './node.ts'

/**
 * An array-backed map. Every acquire creates three and most stay empty, so `Map` costs too much.
 */
export class NodeMap<T> {
  readonly #values: (T | undefined)[]
  #size: number

  constructor(from?: NodeMap<T>) {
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
