import { maskedUrl } from '../common/secret.ts'

/** The lock that a command runs under, as its environment names it. */
export interface HeldLock {
  readonly lock: string
  readonly holder: string
  readonly fence: number
  readonly engine: string
  readonly url: string | undefined
}

/**
 * The environment of a command: that of holdfast, with the lock. What came from there stays, a
 * password in HOLDFAST_URL included: the command may need it. A URL of the command line is handed
 * on with *** in place of its password, so that a holdfast within refuses it instead of using
 * another engine.
 */
export function environmentFor(env: NodeJS.ProcessEnv, held: HeldLock): NodeJS.ProcessEnv {
  const { url } = held
  const outer = env['HOLDFAST_WITHIN']
  return {
    ...env,
    HOLDFAST_LOCK: held.lock,
    HOLDFAST_HOLDER: held.holder,
    HOLDFAST_FENCE: String(held.fence),
    HOLDFAST_ENGINE: held.engine,
    // The marks by which its processes are found: this holder, and those around it.
    HOLDFAST_WITHIN: outer ? `${outer} ${held.holder}` : held.holder,
    ...(url === undefined || url === env['HOLDFAST_URL'] ? {} : { HOLDFAST_URL: maskedUrl(url) }),
  }
}
