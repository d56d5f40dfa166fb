import { expect, it } from 'vitest'
import { Heap, HeapNode } from './heap.ts'

it('pops by key, then by order, after inserts, moves and deletes', () => {
  const heap = new Heap<number>()
  const nodes = Array.from({ length: 200 }, (_, order) => new HeapNode(order, order))
  const keys = new Map<number, number>()
  for (let step = 0, seed = 1; step < 2000; step++) {
    seed = (seed * 48_271) % 2_147_483_647
    const node = nodes[seed % nodes.length] as HeapNode<number>
    if (step % 4 === 0) {
      heap.delete(node)
      keys.delete(node.value)
    } else {
      heap.set(node, seed % 97)
      keys.set(node.value, seed % 97)
    }
    expect(heap.minKey).toBe(Math.min(...keys.values()))
  }
  const sorted = [...keys].sort((a, b) => a[1] - b[1] || a[0] - b[0]).map(([value]) => value)
  expect(Array.from({ length: heap.size }, () => heap.pop())).toEqual(sorted)
})
