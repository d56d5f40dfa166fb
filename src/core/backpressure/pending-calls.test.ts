import { expect, it } from 'vitest'
import { PendingCalls } from './pending-calls.ts'

const MB = 2 ** 20

it.each([
  ['small calls until the heap is nearly full', 'lock', 32, 2048, 0, 11_961],
  ['256 lock calls per MB, however much garbage there is', 'lock', 32, MB, 0, 8192],
  ['64 once calls per MB, however much garbage there is', 'once', 32, MB, 0, 2048],
  ['fewer calls if they are going to grow', 'once', 32, 4096, 4096, 2991],
  ['only the once calls that a large heap can hold', 'once', 1024, MB, 0, 65_536],
  ['more once calls than the default number if they fit', 'once', 4096, MB, 0, 262_144],
  ['the default number of lock calls in a large heap', 'lock', 768, MB, 0, 250_000],
  ['the default number if the heap limit is unknown', 'once', Infinity, MB, 0, 250_000],
] as const)('accepts %s', (_, kind, limitMb, bytes, growth, expected) => {
  let accepted = 0
  const heap = { limit: () => limitMb * MB, used: () => accepted * bytes }
  const calls = new PendingCalls({ engine: { name: 'memory' }, maxPendingCalls: 250_000, heap })
  for (const _round of [1, 2]) {
    let refusal = calls.add(kind, 'm')
    while (refusal === undefined) refusal = calls.add(kind, 'm', ++accepted * growth)
    expect(accepted).toBe(expected)
    expect(refusal.message).toMatch(` ${expected} calls `)
    expect(refusal.message).toContain('connect(url, { maxPendingCalls })')
    expect(refusal.message.includes('--max-old-space-size')).toBe(expected !== 250_000)
    calls.remove(kind)
    for (; accepted > 0; accepted--) calls.remove(kind)
  }
})
