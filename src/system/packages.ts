import { Module } from 'node:module'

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
      firstError ??= error
    }
  }
  throw firstError
}

/**
 * The files to resolve from. In a bundle, this module's URL may be missing or refer to the build
 * machine, so the bundle and the main script are fallbacks.
 */
function resolutionBases(): string[] {
  const bundle = typeof __filename === 'string' ? __filename : undefined
  return [moduleUrl(), bundle, process.argv[1]].filter((base) => base !== undefined)
}

/** The CommonJS build derives this from `__filename`, which an ES module bundle does not define. */
function moduleUrl(): string | undefined {
  try {
    return import.meta.url
  } catch {
    return undefined
  }
}
