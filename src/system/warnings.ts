import type { Finding } from '../core/contract/finding.ts'

const warned = new Set<string>()

/** Emits a finding as a `HoldfastWarning`, once per distinct message. */
export function warn({ code, seen, endangers, advice }: Finding): void {
  const text = `${seen} ${endangers} ${advice}`
  if (warned.has(text)) return
  warned.add(text)
  process.emitWarning(text, { type: 'HoldfastWarning', code })
}
