// @ts-check
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { findFiles } from './find-files.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))
const INPUTS = ['src/**', 'scripts/build/**', 'package*.json', 'tsconfig*.json']

/** The file in dist/ in which a build records the hash of its inputs. It is not published. */
export const INPUTS_FILE = '.inputs'

/**
 * A hash of the files that dist/ is built from. Modification times would miss a deleted file and an
 * edit during a build, and a file that is dated in the future would be newer than every build.
 */
export function hashInputs() {
  const hash = createHash('sha256')
  for (const file of findFiles(root, INPUTS, ['**/*.{test,generated}.ts'])) {
    hash.update(`\0${file}\0`).update(readFileSync(join(root, file)))
  }
  return hash.digest('hex')
}
