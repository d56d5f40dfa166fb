import { VERSION } from '../util/copies.ts'
import { UnsupportedError } from './errors.ts'

/**
 * Throws if `given` is a Holdfast or lock of another version, whose internals differ. Other values,
 * such as test doubles, are left to the caller.
 */
export function checkVersion(argument: string, given: unknown): void {
  const { runtime } = Object(given) as { runtime?: { version?: string } }
  if (typeof runtime !== 'object' || !('scheduler' in Object(runtime))) return
  if (runtime.version === VERSION) return
  const other = runtime.version ? `version ${runtime.version}` : 'an earlier version'
  throw new UnsupportedError(
    `${argument} comes from ${other} of Holdfast, but this call is from another copy, ` +
      `version ${VERSION}. Install one version; "npm ls holdfast" lists them.`,
  )
}
