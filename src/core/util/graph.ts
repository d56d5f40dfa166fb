/** Groups items under each of their keys. */
export function groupBy<T, K>(items: Iterable<T>, keysOf: (item: T) => Iterable<K>): Map<K, T[]> {
  const groups = new Map<K, T[]>()
  for (const item of items) {
    for (const key of keysOf(item)) {
      const group = groups.get(key)
      if (group === undefined) groups.set(key, [item])
      else group.push(item)
    }
  }
  return groups
}

/**
 * Returns the nodes reachable from `start` that are not in `seen`, in depth-first postorder, and
 * adds them to `seen`. It is iterative, because a long chain would overflow the stack.
 */
export function traverse<T>(start: T, edges: ReadonlyMap<T, readonly T[]>, seen: Set<T>): T[] {
  const order: T[] = []
  const stack = [{ node: start, isFinished: false }]
  for (let step = stack.pop(); step !== undefined; step = stack.pop()) {
    const { node, isFinished } = step
    if (isFinished) order.push(node)
    if (seen.has(node)) continue
    seen.add(node)
    stack.push({ node, isFinished: true })
    for (const next of edges.get(node) ?? []) stack.push({ node: next, isFinished: false })
  }
  return order
}

/** Kosaraju's algorithm. */
export function stronglyConnected<T>(edges: ReadonlyMap<T, readonly T[]>): T[][] {
  const visited = new Set<T>()
  const order = [...edges.keys()].flatMap((node) => traverse(node, edges, visited))
  const reversed = groupBy(edges.keys(), (node) => edges.get(node) as readonly T[])
  const assigned = new Set<T>()
  return order
    .reverse()
    .map((node) => traverse(node, reversed, assigned))
    .filter((component) => component.length > 0)
}
