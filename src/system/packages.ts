import { existsSync } from 'node:fs'
import { Module } from 'node:module'
import { getCallSites } from 'node:util'

/**
 * Loads an optional peer dependency, or throws as `require` does. The name is a variable so that
 * bundlers do not try to resolve it. `createRequire` is not imported by name because webpack would
 * warn that it cannot analyse the argument.
 */
export function loadPackage(name: string): unknown {
  let firstError: unknown
  for (const base of resolutionBases()) {
    try {
      return Module.createRequire(base)(name)
    } catch (error) {
      if (firstError === undefined || isMissing(firstError, name)) firstError = error
    }
  }
  throw firstError
}

/**
 * Whether `require` failed to find the package itself, not one of its files or dependencies. The
 * errors of runtimes and bundlers share no code, but each names what was required.
 */
export function isMissing(error: unknown, name: string): boolean {
  const [line = ''] = String(Reflect.get(new Object(error), 'message')).split('\n')
  // An ES module has no `require`. The escape is in the path of `pg` in scripts/build/drivers.mjs.
  if (/\brequire is not defined|variable: require$|%69/.test(line)) return true
  const [, ...words] = line.split(/[\s'"`,#]+/)
  return words.some((word) => `${name}/`.startsWith(`${word}/`))
}

/**
 * The files to resolve from. A bundler may leave `__filename` undefined or replace it with a path
 * that does not exist, so the running file and the main script are fallbacks.
 */
function resolutionBases(): string[] {
  const own = typeof __filename === 'string' && existsSync(__filename) ? __filename : runningFile()
  return [own, process.argv[1]].filter((base) => base !== undefined)
}

/** The path or URL of this code. CommonJS that is bundled into an ES module has no other way. */
function runningFile(): string | undefined {
  try {
    return getCallSites(1, { sourceMap: false })[0]?.scriptName
  } catch {
    // Bun and Deno throw if the built-ins are frozen.
    return undefined
  }
}
