/** The time zone that an environment variable such as `TZ` names. */
export function zoneFrom(variable: string): string | undefined {
  try {
    return process.env[variable]?.replace(/^:/, '')
  } catch {
    // Workers may have no `process`, and Deno needs a permission.
    return undefined
  }
}
