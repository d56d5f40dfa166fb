import { execFile } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { reaper } from '../../../support/servers/reaper.ts'
import type { Bug } from './bugs.ts'

export const ROOT = fileURLToPath(new URL('../../../..', import.meta.url))

const BUILD_INPUTS = ['src', 'scripts', 'package.json', 'tsconfig.json', 'tsconfig.build.json']

/** The text of the bug's file with the bug in it. Throws if the source has changed. */
export function patch({ title, file, text, replacement }: Bug): string {
  const parts = readFileSync(`${ROOT}/src/${file}`, 'utf8').split(text)
  if (parts.length === 2) return parts.join(replacement)
  throw new Error(
    `Cannot plant "${title}": src/${file} has its text ${parts.length - 1} times instead of ` +
      'once. Update sensitivity/bugs.ts.',
  )
}

/** Builds the package with the bug, in a folder that is removed when this process exits. */
export async function plant(bug: Bug): Promise<string> {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-planted-`)
  reaper.watchFolder(folder)
  for (const name of BUILD_INPUTS)
    cpSync(`${ROOT}/${name}`, `${folder}/${name}`, { recursive: true })
  symlinkSync(`${ROOT}/node_modules`, `${folder}/node_modules`)
  writeFileSync(`${folder}/src/${bug.file}`, patch(bug))
  await promisify(execFile)(process.execPath, ['scripts/build/build.mjs'], { cwd: folder })
  return folder
}
