import { UnsupportedError } from '../../core/contract/errors.ts'
import { bundleAdviceFor, findDriver } from '../../system/drivers.ts'

const BANNER = "const require = (await import('node:module')).createRequire(import.meta.url);"

/**
 * Loads a driver that is an optional peer dependency: a registered one, else a bundled one, else an
 * installed one. Throws `UnsupportedError` with the install command if the package is missing. A
 * driver that fails to load throws its own error.
 *
 * `bundled` can return a literal `require` from inside a `try` block, which bundlers include if the
 * package is installed. Otherwise it returns undefined, or throws the error of `require`.
 */
export function loadDriver(name: string, bundleAdvice?: string, bundled?: () => unknown): unknown {
  let driver: unknown
  try {
    driver = findDriver(name, bundled)
  } catch (cause) {
    if (!String(cause).includes('Dynamic require of')) throw cause
    const error = new UnsupportedError(
      `The bundled package ${name} calls require, which an ES module lacks. Add this banner to ` +
        `the bundle: ${BANNER} (${String(cause)})`,
    )
    throw Object.assign(error, { cause })
  }
  if (driver !== undefined) return driver
  throw UnsupportedError.forPackage(
    name,
    `This URL is handled by the package ${name}, which is not installed: npm install ${name}. ` +
      (bundleAdvice ?? bundleAdviceFor(name)),
  )
}
