import { refusalIn } from '../../core/contract/failures.ts'
import type { Finding } from '../../core/contract/finding.ts'

/** The warning for a refusal that the caller may never see, or `undefined` for any other error. */
export function refusalWarning(
  error: unknown,
  seen: string,
  endangers: string,
): Finding | undefined {
  const advice = refusalIn(error)?.message
  if (advice === undefined) return undefined
  return { code: 'setup-refused', severity: 'danger', seen, endangers, advice }
}
