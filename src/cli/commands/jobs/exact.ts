import { checkName } from '../../../core/options/validation.ts'
import type { Holdfast, JobReport } from '../../../index.ts'

/** The job with exactly this name, if there is one. */
export async function readExact(
  holdfast: Holdfast,
  name: string,
  graceMs?: number,
): Promise<JobReport[]> {
  // A check for a name that no job can have fails like any other, and is not a usage error.
  const job = isValidName(name) ? await holdfast.job(name, { graceMs }) : null
  return job ? [job] : []
}

function isValidName(name: string): boolean {
  try {
    checkName(name)
    return true
  } catch {
    return false
  }
}
