/** A job can throw `null`, or an object whose getters throw. */
export function property(error: unknown, key: string): unknown {
  try {
    return (error as Record<string, unknown>)[key]
  } catch {
    return undefined
  }
}
