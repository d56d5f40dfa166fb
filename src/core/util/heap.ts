/** A value's position in at most one `Heap`. Only the heap may write its fields. */
export class HeapNode<T> {
  readonly value: T
  /** Orders nodes that have the same key. */
  readonly order: number
  key: number = Number.POSITIVE_INFINITY
  index = -1

  constructor(value: T, order: number) {
    this.value = value
    this.order = order
  }

  precedes(other: HeapNode<T>): boolean {
    return this.key === other.key ? this.order < other.order : this.key < other.key
  }
}

/** An intrusive binary min-heap: any node can be moved or deleted without a search. */
export class Heap<T> {
  readonly #nodes: HeapNode<T>[] = []

  get size(): number {
    return this.#nodes.length
  }

  /** The smallest key, or `Infinity` if the heap is empty. */
  get minKey(): number {
    return this.#nodes[0]?.key ?? Number.POSITIVE_INFINITY
  }

  /** The value with the smallest key. */
  get first(): T | undefined {
    return this.#nodes[0]?.value
  }

  /** Inserts or moves a node. A key of `Infinity` deletes it. */
  set(node: HeapNode<T>, key: number): void {
    if (key === node.key) return
    node.key = key
    const { index } = node
    if (index < 0) return this.#place(node, this.#nodes.push(node) - 1)
    if (key < Number.POSITIVE_INFINITY) return this.#place(node, index)
    node.index = -1
    const last = this.#nodes.pop() as HeapNode<T>
    if (last !== node) this.#place(last, index)
  }

  delete(node: HeapNode<T>): void {
    this.set(node, Number.POSITIVE_INFINITY)
  }

  /** Removes the value with the smallest key. The heap must not be empty. */
  pop(): T {
    const first = this.#at(0)
    this.delete(first)
    return first.value
  }

  /** Sifts `node` up or down from the vacant position `start`. */
  #place(node: HeapNode<T>, start: number): void {
    let index = start
    while (index > 0) {
      const parent = (index - 1) >> 1
      if (!node.precedes(this.#at(parent))) break
      this.#put(this.#at(parent), index)
      index = parent
    }
    for (let child = 2 * index + 1; child < this.size; child = 2 * index + 1) {
      if (child + 1 < this.size && this.#at(child + 1).precedes(this.#at(child))) child += 1
      if (!this.#at(child).precedes(node)) break
      this.#put(this.#at(child), index)
      index = child
    }
    this.#put(node, index)
  }

  #at(index: number): HeapNode<T> {
    return this.#nodes[index] as HeapNode<T>
  }

  #put(node: HeapNode<T>, index: number): void {
    this.#nodes[index] = node
    node.index = index
  }
}
