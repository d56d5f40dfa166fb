import { existsSync } from 'node:fs'
import { basename, delimiter, join } from 'node:path'

/**
 * A command's first word, as other clients may see it. An assignment, a connection string or a whole
 * quoted line in the place of a program may hold a secret, so it is cut after its name.
 */
export function publicName(word: string): string {
  // A colon starts a password only if an @ or a quote goes with it, and it follows no drive letter.
  const end = word.search(/[@"]/.test(word) ? /[\s=]|(?<!^[A-Z]):/ : /[\s=]/)
  return end === -1 || exists(word) ? word : `${word.slice(0, end + 1)}…`
}

export function exists(program: string): boolean {
  if (basename(program) !== program) return existsSync(program)
  const folders = (process.env['PATH'] ?? '').split(delimiter)
  const has = (folder: string): boolean => existsSync(join(folder, program))
  if (process.platform !== 'win32') return folders.some(has)
  return has('.') || folders.some((folder) => has(folder.replaceAll('"', '')))
}

export const BATCH_FILE: RegExp = /\.(bat|cmd)$/i

/** Whether Windows finds the program only as a batch file, as it does `npm`. */
export function isBatchFile(program: string): boolean {
  if (process.platform !== 'win32') return false
  if (BATCH_FILE.test(program)) return exists(program)
  const has = (extension: string): boolean => exists(program + extension)
  return ['.cmd', '.bat'].some(has) && !['.exe', '.com'].some(has)
}
