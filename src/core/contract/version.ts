import { VERSION } from '../util/copies.ts'
import { UnsupportedError } from './errors.ts'

/**
 * Throws if `given` is a Holdfast or lock of another version, whose internals differ. Other values,
 * such as test doubles, are left to the caller.
 */
export function checkVersion(argument: string, given: unknown): void {
  const { runtime } = Object(given) as { runtime?: { version?: string } }
  if (typeof runtime !== 'object' || !('scheduler' in Object(runtime))) return
  const { version } = runtime
  if (version === VERSION) return
  throw new UnsupportedError(
    `${argument} comes from ${version ? `version ${version}` : 'an earlier version'} of Holdfast, ` +
      `but this call is from another copy, version ${VERSION}. Install one version; ` +
      '"npm ls holdfast" lists them.',
  )
}
