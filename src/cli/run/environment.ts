import type { Lease } from '../../index.ts'
import { readEnv } from '../../system/env.ts'
import { maskPasswords } from '../common/secret.ts'
import type { Session } from './session.ts'

/**
 * Adds the lock's details to the environment. An inherited HOLDFAST_URL keeps its password, which
 * the command may need. A URL from `--url` is passed with its password masked, so that a nested
 * holdfast fails instead of silently using another engine.
 */
export function childEnvironment({ env, url, holdfast }: Session, lease: Lease): NodeJS.ProcessEnv {
  const outer = env['HOLDFAST_WITHIN']
  return {
    ...env,
    HOLDFAST_LOCK: lease.name,
    HOLDFAST_HOLDER: lease.identity,
    HOLDFAST_FENCE: String(lease.fence),
    HOLDFAST_ENGINE: holdfast.engine.name,
    // ProcessTree finds the command's processes by this list of holders, outermost first.
    HOLDFAST_WITHIN: outer ? `${outer} ${lease.identity}` : lease.identity,
    ...(url === undefined || url === readEnv('HOLDFAST_URL', env)
      ? {}
      : { HOLDFAST_URL: maskPasswords(url) }),
  }
}
