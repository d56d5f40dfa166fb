import { mkdirSync, mkdtempSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { root } from './packed.ts'
import { reaper } from './reaper.ts'

/** The packages that the tag `ecosystem` installs. */
export const ecosystemModules = join(root, 'test/ecosystem/node_modules')

/** Loads one of the packages that the tag `older-drivers` installs. */
export const olderDriver = createRequire(join(root, 'test/ecosystem/older-drivers/package.json'))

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
