import { splitSettings } from '../../engines/shared/url-settings.ts'
import type { Lease } from '../../index.ts'
import { readEnv } from '../../system/env.ts'
import { maskPasswords } from '../common/errors/secret.ts'
import type { Session } from './session.ts'

/**
 * Adds the lock's details to the environment. An inherited HOLDFAST_URL keeps its password, which
 * the command may need. A URL from `--url` is passed with its password masked, so that a nested
 * holdfast fails instead of silently using another engine.
 */
export function childEnvironment({ env, url, holdfast }: Session, lease: Lease): NodeJS.ProcessEnv {
  const inherited = readEnv('HOLDFAST_URL', env)
  const outer = env['HOLDFAST_WITHIN']
  const holds = [...(inheritedHolds(env) ?? []), lease]
  return {
    ...env,
    HOLDFAST_LOCK: lease.name,
    HOLDFAST_HOLDER: lease.identity,
    HOLDFAST_FENCE: String(lease.fence),
    HOLDFAST_ENGINE: holdfast.engine.name,
    // ProcessTree finds the command's processes by this list of holders, outermost first.
    HOLDFAST_WITHIN: outer ? `${outer} ${lease.identity}` : lease.identity,
    HOLDFAST_HELD: new URLSearchParams(
      holds.map(({ identity, name }): [string, string] => [identity, name]),
    ).toString(),
    ...(url === inherited
      ? {}
      : { HOLDFAST_URL: isSameServer(url, inherited) ? url : maskPasswords(url) }),
  }
}

/** The leases of the enclosing runs. Deadlock detection ignores those that it cannot find. */
export function inheritedHolds(
  env: NodeJS.ProcessEnv,
): Pick<Lease, 'name' | 'identity'>[] | undefined {
  const holds = [...new URLSearchParams(env['HOLDFAST_HELD'])]
    .map(([identity, name]) => ({ identity, name }))
    .filter(({ identity, name }) => /^[\da-f]{32}$/.test(identity) && name !== '')
  return holds.length > 0 ? holds : undefined
}

/** Whether the URLs differ only in settings, such as one that a flag added. */
function isSameServer(url: string, inherited = ''): boolean {
  try {
    return splitSettings(url).url === splitSettings(inherited).url
  } catch {
    // `--url` replaced an invalid HOLDFAST_URL.
    return false
  }
}
