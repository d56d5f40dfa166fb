import type { Warning } from '../core/warnings/log.ts'
import { defaultPath } from '../engines/sqlite/paths.ts'
import { readEnv } from '../system/env.ts'

/** Production rarely has one machine, so a missing URL is probably a mistake there. */
export function isProduction(env: NodeJS.ProcessEnv = process.env): boolean {
  return readEnv('NODE_ENV', env) === 'production'
}

/** The warning of the library and the CLI that they use the default file because of `cause`. */
export function defaultFileWarning(cause: string, advice: string): Warning {
  return {
    code: 'unset-url',
    seen: `${cause}, so it uses this user's default SQLite file${describePath()}.`,
    endangers: 'Processes on other machines or in other containers do not share these locks.',
    advice,
  }
}

function describePath(): string {
  try {
    return ` (${defaultPath()})`
  } catch {
    // The user has no home directory, which the attempt to connect reports.
    return ''
  }
}
