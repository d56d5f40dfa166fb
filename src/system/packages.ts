import { existsSync } from 'node:fs'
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
 * The files to resolve from. A bundler may leave `__filename` undefined or replace it with a path
 * that does not exist, so the running file and the main script are fallbacks.
 */
function resolutionBases(): string[] {
  const own = typeof __filename === 'string' && existsSync(__filename) ? __filename : runningFile()
  return [own, process.argv[1]].filter((base) => base !== undefined)
}

/** The path or URL of this code. CommonJS that is bundled into an ES module has no other way. */
function runningFile(): string | undefined {
  const original: unknown = Reflect.get(Error, 'prepareStackTrace')
  const firstFile = (_: Error, frames: NodeJS.CallSite[]): unknown => frames[0]?.getFileName()
  // Unlike an assignment, this does not throw if the built-ins are frozen.
  if (!Reflect.set(Error, 'prepareStackTrace', firstFile)) return undefined
  const { stack } = new Error('running file')
  Reflect.set(Error, 'prepareStackTrace', original)
  return stack ?? undefined
}
