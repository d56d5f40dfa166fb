import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { reaper } from '../servers/reaper.ts'
import { root } from './packed.ts'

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

/** Generates a Prisma client from these files, without the network. Resolves to its folder. */
export async function generatePrisma(files: Record<string, string>): Promise<string> {
  const cwd = ecosystemFolder()
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
  // Only migrations use the schema engine, but the CLI downloads it unless a file is named.
  const offline = { PRISMA_SCHEMA_ENGINE_BINARY: process.execPath, CHECKPOINT_DISABLE: '1' }
  const options = { cwd, env: { ...process.env, ...offline } }
  await promisify(execFile)(join(cwd, 'node_modules/.bin/prisma'), ['generate'], options)
  return cwd
}
