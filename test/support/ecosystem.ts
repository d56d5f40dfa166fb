import { mkdirSync, mkdtempSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './packed.ts'
import { reaper } from './reaper.ts'

/** The packages that the tag `ecosystem` installs. */
export const ecosystemModules = join(root, 'test/ecosystem/node_modules')

/**
 * Creates a temporary folder whose programs can import those packages. It is inside the project, so
 * that `holdfast` resolves to the built package.
 */
export function ecosystemFolder(): string {
  mkdirSync(join(root, '.examples'), { recursive: true })
  const folder = mkdtempSync(join(root, '.examples/run-'))
  reaper.watchFolder(folder)
  symlinkSync(ecosystemModules, join(folder, 'node_modules'), 'dir')
  return folder
}
