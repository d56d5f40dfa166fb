import { fileURLToPath } from 'node:url'

/**
 * The absolute path of a built file, given relative to `dist/cli`. The build merges the CLI's
 * modules, including this one, into files directly in that folder.
 */
export function cliFile(path: string): string {
  return fileURLToPath(new URL(path, import.meta.url))
}
