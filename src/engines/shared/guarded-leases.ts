import type { AllLease } from '../../core/lease/all-lease.ts'
import type { Lease } from '../../core/lease/lease.ts'
import { checkObject, formatValue } from '../../core/options/validation.ts'

/** Checks the first argument of `guard`, and prepares its leases for guarding a transaction. */
export function leasesToGuard(lease: Lease | AllLease): readonly Lease[] {
  checkObject('lease', lease)
  const leases: unknown = 'leases' in lease ? lease.leases : [lease]
  const isValid =
    typeof lease.assertHeld === 'function' &&
    Array.isArray(leases) &&
    leases.every((member?: Lease) => typeof member?.identity === 'string')
  if (!isValid) {
    throw new TypeError(`lease must be a lease of a lock or of all(), got ${formatValue(lease)}.`)
  }
  lease.assertHeld()
  // Only the server knows when the transaction ends, so it must make the next grant. A lease from
  // an older copy of the package lacks the method.
  for (const member of leases as Partial<Lease>[]) member.preventHandover?.()
  return leases as Lease[]
}
