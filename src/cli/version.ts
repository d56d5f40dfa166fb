import { readFileSync } from 'node:fs'
import { cliFile } from './common/files.ts'

/** The version of the installed package. */
export function version(): string {
  const manifest = readFileSync(cliFile('../../package.json'), 'utf8')
  return (JSON.parse(manifest) as { version: string }).version
}
