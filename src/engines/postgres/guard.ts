import { LeaseLostError, quote } from '../../core/contract/errors.ts'
import type { Finding } from '../../core/contract/finding.ts'
import type { Lease } from '../../core/lease/lease.ts'
import type { AllLease } from '../../core/locks/all-lease.ts'
import { checkObject, formatValue } from '../../core/options/options.ts'
import { warn } from '../../system/warnings.ts'
import {
  isPostgresJs3,
  type PostgresClient,
  type Query,
  queryOf,
  usesSeveralConnections,
  valueOf,
} from './clients.ts'
import { MISSING, shortMessage, sqlState } from './errors.ts'
import { PROTOCOL } from './schema.ts'
import { askPrimary, encode } from './text.ts'

/** The state with which the database refuses a lease that is over. */
const OVER = 'HF001'

const UNSAFE_DRIVER: Finding = {
  code: 'guard-client',
  severity: 'danger',
  seen: 'guard() was called with a transaction of postgres.js 3.',
  endangers:
    'If the connection closes during a transaction, this version can send the remaining ' +
    "statements over a new connection, unguarded, and overwrite the next holder's data.",
  advice: 'Upgrade to postgres.js 4.0.0 or later: npm install postgres@4',
}

/**
 * Ties a transaction of yours to a lease, in the database that keeps the lock. It rejects with
 * `LeaseLostError` when the lease is over: roll back then. Once it has resolved, the lock is
 * granted to nobody else before the transaction has ended, also when the lease ends meanwhile. So
 * what the transaction reads and writes after this call can come neither late nor between the steps
 * of another holder. The lease of `all` guards every one of its locks.
 *
 * `transaction` is what your client calls so: a client of `pg` after BEGIN, or what postgres.js,
 * Knex, Kysely, Drizzle, Prisma, TypeORM, Sequelize or PGlite hand to the function that runs in a
 * transaction; not a savepoint within one, whose end would also end the guard.
 * Rejects with TypeError for anything that is none, and with the errors of the client: in the
 * isolation levels above READ COMMITTED it may ask to repeat the transaction (40001).
 */
export async function guard(lease: Lease | AllLease, transaction: PostgresClient): Promise<void> {
  const leases = leasesOf(lease)
  const query = queryOf(transaction, 'guard')
  if (isPostgresJs3(transaction)) warn(UNSAFE_DRIVER)
  lease.assertHeld()
  // Only the server knows when the transaction ends, so it must make the next grant. A lease from
  // an older copy of the package lacks the method.
  for (const one of leases) (one as Partial<Lease>).preventHandover?.()
  for (const one of leases) await guardOne(one, query)
  const { name, identity } = leases.at(-1) as Lease
  const made = askPrimary("SELECT current_setting('holdfast.guarded', true) AS answer")
  const [row] = await query(made, [])
  // After a raw BEGIN on a pool, these statements may share a connection that later ones do not.
  if (valueOf(row, 'answer') === identity && !usesSeveralConnections(transaction)) return
  throw new TypeError(
    `transaction must be a transaction on one connection, or lock ${quote(name)} cannot guard the ` +
      "statements that follow. Start one with your library's transaction API, and pass the object " +
      'that it provides.',
  )
}

function leasesOf(lease: Lease | AllLease): readonly Lease[] {
  checkObject('lease', lease)
  const leases: unknown = 'leases' in lease ? lease.leases : [lease]
  const isValid =
    typeof lease.assertHeld === 'function' &&
    Array.isArray(leases) &&
    typeof (leases[0] as Lease | undefined)?.identity === 'string'
  if (isValid) return leases as Lease[]
  throw new TypeError(`lease must be a lease of a lock or of all(), got ${formatValue(lease)}.`)
}

async function guardOne(lease: Lease, query: Query): Promise<void> {
  const { name, identity, fence } = lease
  const text = askPrimary(`SELECT holdfast.guard_${PROTOCOL}($1, $2, $3) AS answer`)
  try {
    await query(text, [encode(name), identity, String(fence)])
  } catch (error) {
    const state = sqlState(error)
    // An ORM adds lines of its own to what the server says.
    const cause = new Error(shortMessage(error), { cause: error })
    if (state === OVER) throw new LeaseLostError(name, fence, 'refused', cause)
    if (!MISSING.test(state)) throw error
    throw new TypeError(
      `transaction must be one of the database that keeps lock ${quote(name)}: this one has no ` +
        'locks of Holdfast.',
      { cause },
    )
  }
}
