import { UnsupportedError } from '../../core/contract/errors.ts'
import { bundleAdviceFor, findDriver } from '../../system/drivers.ts'

/**
 * Loads a driver that is an optional peer dependency, in a way that bundlers leave alone. Throws
 * `UnsupportedError` with the install command if the package is missing.
 *
 * `bundled` is the fallback. It can return a literal `require` from inside a `try` block, which
 * bundlers include if the package is installed, and otherwise undefined.
 */
export function loadDriver(name: string, bundleAdvice?: string, bundled?: () => unknown): unknown {
  try {
    return findDriver(name, bundled)
  } catch (error) {
    if ((error as { code?: unknown }).code !== 'MODULE_NOT_FOUND') throw error
    throw UnsupportedError.forPackage(
      name,
      `This URL is handled by the package ${name}, which is not installed: npm install ${name}. ` +
        (bundleAdvice ?? bundleAdviceFor(name)),
    )
  }
}
