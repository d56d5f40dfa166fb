const MAX_FRAMES = 30
const MAX_LENGTH = 300

const LOCATION = /^\s*at (?:async )?(?:.*? \()?(?:file:\/\/)?(.+:\d+:\d+)\)?$/

/** Matches this module's file, in the sources or the built package, and captures their root. */
const OWN_FILE =
  /^(.*[\\/](?:src|dist)[\\/])(?:(?:esm[\\/])?system[\\/]call-site\.(?:ts|mjs)|holdfast\.js):/

/** Method names survive bundling and minification. */
const LOCK_METHOD = /at (?:async )?(?!Object\.)[\w$]+\.(?:run|acquire|tryAcquire|campaign) \(/

/** The `file:line:column` from which the application called Holdfast. */
export function captureCallSite(): string | undefined {
  const limit = Error.stackTraceLimit
  // Unlike an assignment, this does not throw if the built-ins are frozen.
  Reflect.set(Error, 'stackTraceLimit', MAX_FRAMES)
  const { stack } = new Error('call site')
  Reflect.set(Error, 'stackTraceLimit', limit)
  return findCallSite(String(stack))
}

/** The first frame of `stack` must be in this module. */
export function findCallSite(stack: string): string | undefined {
  const frames = stack.split('\n').filter((line) => LOCATION.test(line))
  const locations = frames.map((line) => line.replace(LOCATION, '$1'))
  const root = OWN_FILE.exec(locations[0] ?? '')?.[1]
  if (root !== undefined) {
    return locations
      .find((location) => !location.startsWith(root) && !location.startsWith('node:'))
      ?.slice(-MAX_LENGTH)
  }
  // In an application's bundle, paths do not distinguish Holdfast's frames.
  const method = frames.findIndex((line) => LOCK_METHOD.test(line))
  return method < 0 ? undefined : locations[method + 1]?.slice(-MAX_LENGTH)
}
