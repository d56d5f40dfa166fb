import type { Finding } from '../core/contract/finding.ts'

/** Deadlock warnings contain lock names, so there is no limit to the distinct messages. */
const MAX_REMEMBERED = 1000
const warned = new Set<string>()

/** Emits a finding as a `HoldfastWarning`, once per distinct message. */
export function warn({ code, seen, endangers, advice }: Finding): void {
  const text = `${seen} ${endangers} ${advice}`
  if (warned.has(text)) return
  if (warned.size >= MAX_REMEMBERED) warned.clear()
  // The core reports each recovery pause once, and a later pause can have the same text.
  if (code !== 'recovering') warned.add(text)
  process.emitWarning(text, { type: 'HoldfastWarning', code })
}
