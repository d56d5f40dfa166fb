import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { reaper } from '../servers/reaper.ts'

let program: string | undefined

/**
 * Returns a program with which any user can start this Node.js. nvm and conda install it in a home
 * that other users may be unable to enter, so it is copied with the libraries that belong to it.
 */
export function publicNode(): string {
  if (program !== undefined) return program
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-node-'))
  reaper.watchFolder(folder)
  chmodSync(folder, 0o755)
  const prefix = join(process.execPath, '../..')
  const copyOf = (file: string): string => join(folder, relative(prefix, file))
  const { sharedObjects } = process.report.getReport() as { sharedObjects: string[] }
  // The loader reports these by their path from the program, such as bin/../lib/libnode.so.
  const libraries = sharedObjects.filter((file) => file.startsWith(`${dirname(process.execPath)}/`))
  for (const file of [process.execPath, ...libraries]) {
    mkdirSync(dirname(copyOf(file)), { recursive: true })
    copyFileSync(file, copyOf(file))
  }
  program = join(folder, 'start')
  // conda's build would read its OpenSSL settings from that home.
  const script = `#!/bin/sh\nOPENSSL_CONF=/dev/null exec "${copyOf(process.execPath)}" "$@"\n`
  writeFileSync(program, script, { mode: 0o755 })
  return program
}
