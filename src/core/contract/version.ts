import { VERSION } from '../util/copies.ts'
import { UnsupportedError } from './errors.ts'

/**
 * Throws if `given` is a Holdfast or lock of another version, whose internals differ. Other values,
 * such as test doubles, are left to the caller.
 */
export function checkVersion(argument: string, given: unknown): void {
  const { runtime } = Object(given) as { runtime?: { version?: string } }
  if (typeof runtime !== 'object' || !('scheduler' in Object(runtime))) return
  if (runtime.version !== VERSION) throw versionMismatch(argument, runtime.version, VERSION)
}

export function versionMismatch(
  argument: string,
  ofArgument: string | undefined,
  ofCall: string | undefined,
): UnsupportedError {
  const [given, calling] = [ofArgument, ofCall].map((version) =>
    version ? `version ${version}` : 'an earlier version',
  )
  return new UnsupportedError(
    `${argument} comes from ${given} of Holdfast, but this call is from another copy, ` +
      `${calling}. Install one version; "npm ls holdfast" lists them.`,
  )
}
