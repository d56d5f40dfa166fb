import { createHash } from 'node:crypto'
import type { Runtime } from '../../core/runtime/runtime.ts'

const IDENTITY = /^[0-9a-f]{32}$/

/** A quorum may replace the remaining digits of an identity. */
const STABLE_DIGITS = 24

/** Digits of an identity that are derived from a custom identifier. The rest are random. */
const HASH_DIGITS = 16

/**
 * Derives a new identity from a custom identifier. It is partly random, because the engine would
 * grant the lock to two callers that shared one identity.
 */
export function identityFor(identifier: string, runtime: Runtime): string {
  return hashIdentifier(identifier) + runtime.random.identity().slice(HASH_DIGITS)
}

/**
 * Finds the holder's stored identity by its identifier, which may be generated, custom, or stored
 * verbatim by the original library.
 */
export async function findHolder(
  runtime: Runtime,
  name: string,
  identifier: string,
): Promise<string | undefined> {
  runtime.assertOpen(name)
  const state = await runtime.requests.withRetry(() => runtime.engine.inspect(name))
  const identities = state?.holders.map(({ identity }) => identity) ?? []
  const generated = IDENTITY.test(identifier) ? identifier.slice(0, STABLE_DIGITS) : undefined
  const hashed = hashIdentifier(identifier)
  return identities.find((identity) => {
    if (!IDENTITY.test(identity)) return identity === identifier
    return (
      (generated !== undefined && identity.startsWith(generated)) || identity.startsWith(hashed)
    )
  })
}

function hashIdentifier(identifier: string): string {
  return createHash('sha256').update(identifier).digest('hex').slice(0, HASH_DIGITS)
}
