import { sharedState } from '../core/util/copies.ts'
import { isMissing, loadPackage } from './packages.ts'

/** The driver packages that `registerDrivers` accepts. */
export interface Drivers {
  readonly pg?: object | undefined
  /** The package itself, not `mysql2/promise`. */
  readonly mysql2?: object | undefined
  readonly mongodb?: object | undefined
}

/** A function that each driver exports. `mysql2/promise` lacks this one. */
const MARKERS: ReadonlyMap<string, string> = new Map([
  ['pg', 'Client'],
  ['mysql2', 'createQuery'],
  ['mongodb', 'MongoClient'],
])

/** All copies of Holdfast in a process share the registered drivers. */
function registered(): Map<string, unknown> {
  return sharedState(globalThis, 'drivers', () => new Map<string, unknown>())
}

/** The driver in a module or its default export. A bundler's stub has none. */
function driverIn(name: string, module: unknown): unknown {
  const candidates = [module, Reflect.get(new Object(module), 'default')]
  const marker = MARKERS.get(name)
  if (marker === undefined) return module
  return candidates.find((one) => typeof Reflect.get(new Object(one), marker) === 'function')
}

/**
 * Gives Holdfast the drivers that your bundler does not include by itself. Call it before
 * connecting. It applies to the whole process. Throws TypeError if a value is not that driver.
 *
 * @example
 * ```ts
 * import { registerDrivers } from 'holdfast/drivers'
 * import * as pg from 'pg'
 *
 * registerDrivers({ pg })
 * ```
 */
export function registerDrivers(drivers: Drivers): void {
  for (const [name, module] of Object.entries(drivers)) {
    if (module === undefined) continue
    const driver = driverIn(name, module)
    if (driver === undefined || !MARKERS.has(name)) {
      throw new TypeError(
        `registerDrivers() takes { pg, mysql2, mongodb }, but "${name}" is not one of these ` +
          "packages. Import each by its name, as in: import * as mysql2 from 'mysql2'",
      )
    }
    registered().set(name, driver)
  }
}

/**
 * Returns a registered driver, else a bundled one, else an installed one, or undefined if there is
 * none. Throws the error of a driver that exists but fails to load.
 */
export function findDriver(name: string, bundled?: () => unknown): unknown {
  let failure: Error | undefined
  try {
    const driver = registered().get(name) ?? driverIn(name, bundled?.())
    if (driver !== undefined) return driver
  } catch (error) {
    if (!isMissing(error, name)) failure = error as Error
  }
  // Bun would download the latest version of a package that is not installed.
  if (failure !== undefined && process.versions['bun'] !== undefined) throw failure
  try {
    return loadPackage(name)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code !== 'MODULE_NOT_FOUND' || !isMissing(error, name)) throw error
    if (failure !== undefined) throw failure
    return undefined
  }
}

/** What to do if a driver is installed, but did not reach the build's output. */
export function bundleAdviceFor(name: string): string {
  if (!MARKERS.has(name)) {
    return 'In a bundle, import the package yourself and pass its client to connect().'
  }
  return (
    'If it is installed but missing from your build, add this before connecting: ' +
    `import * as ${name} from '${name}'; import { registerDrivers } from 'holdfast/drivers'; ` +
    `registerDrivers({ ${name} })`
  )
}
