import { UnsupportedError } from '../../core/contract/errors.ts'
import { loadPackage } from '../../system/packages.ts'

/**
 * Loads a driver that is an optional peer dependency, in a way that bundlers leave alone. Throws
 * `UnsupportedError` with the install command if the package is missing.
 */
export function loadDriver(
  name: string,
  bundleAdvice = 'In a bundle, import the package yourself and pass its client to connect().',
): unknown {
  try {
    return loadPackage(name)
  } catch (error) {
    if ((error as { code?: unknown }).code !== 'MODULE_NOT_FOUND') throw error
    throw new UnsupportedError(
      `This URL is handled by the package ${name}, which is not installed: npm install ${name}. ` +
        bundleAdvice,
    )
  }
}
