import type { Finding } from '../core/contract/finding.ts'

/** Deadlock warnings contain lock names, so there is no limit to the distinct messages. */
const MAX_REMEMBERED = 1000
const warned = new Set<string>()

/** Emits a finding as a `HoldfastWarning`, once per distinct message. */
export function warn({ code, seen, endangers, advice }: Finding): void {
  const text = `${seen} ${endangers} ${advice}`
  if (warned.has(text)) return
  if (warned.size >= MAX_REMEMBERED) warned.clear()
  // The core reports each pause or outage once, and a later one can have the same text.
  if (code !== 'recovering' && code !== 'lasting-failure') warned.add(text)
  process.emitWarning(text, { type: 'HoldfastWarning', code })
}
