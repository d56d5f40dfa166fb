import { fileURLToPath } from 'node:url'

/**
 * The absolute path of a file, given relative to the CLI's folder. Other modules cannot use their
 * own URL, because the build merges them into files directly in that folder.
 */
export function cliFile(path: string): string {
  return fileURLToPath(new URL(path, import.meta.url))
}
