import { mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

/**
 * Creates a directory and its parents with mode 0700, and returns the first one created. Node's
 * recursive `mkdir` loops forever under a directory that allows no children, such as `/proc`.
 */
export function createPrivateFolder(folder: string): string | undefined {
  if (isFolder(folder)) return undefined
  const firstCreated = dirname(folder) === folder ? undefined : createPrivateFolder(dirname(folder))
  try {
    mkdirSync(folder, { mode: 0o700 })
  } catch (error) {
    // Another process may have created it meanwhile.
    if (isFolder(folder)) return firstCreated
    throw error
  }
  return firstCreated ?? folder
}

function isFolder(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
}
