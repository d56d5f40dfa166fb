/** This file imports nothing from Node, because a form can call `nextTicks` in a browser. */
import type { Finding } from '../core/contract/finding.ts'
import { visible } from '../core/util/printable.ts'

/** Emits a `HoldfastWarning`. Only `logWarning` calls it. */
export function emitWarning({ code, seen, endangers, advice }: Finding): void {
  // The texts can include untrusted input, such as a tenant's row or a job's error.
  const text = visible(`${seen} ${endangers} ${advice}`)
  if (typeof process === 'object' && typeof process.emitWarning === 'function') {
    process.emitWarning(text, { type: 'HoldfastWarning', code })
  } else {
    // oxlint-disable-next-line no-console -- A browser has no other log.
    console.warn(`[${code}] HoldfastWarning: ${text}`)
  }
}
