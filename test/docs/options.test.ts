import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

it('has an option reference that was generated from the current comments', () => {
  const check = () =>
    execFileSync(process.execPath, ['scripts/docs/option-reference.mjs', '--check'], { cwd: root })
  expect(check).not.toThrow()
})

it('states the maximum of the ranges once', () => {
  const page = read('docs/reference/options.md')
  expect(page.match(/2147483647/g)).toHaveLength(1)
  expect(page).toContain('How long the lease lasts without a renewal, 20 or more.')
})

// Without `| undefined`, `exactOptionalPropertyTypes` would reject an unset variable.
it('accepts undefined for every optional public option', () => {
  const reports = findFiles(root, 'docs/api/*.md').map(read).join('')
  const interfaces =
    /^export interface (\w+Options|LockDefaults|FencedWrite)\b[^{]*\{\n([^]*?)^\}/gm
  const forEngineAuthors = ['InspectOptions', 'ReleaseOptions']
  // The types of the Web Locks API are the platform's.
  const ignore = ['**/*.test.ts', 'src/{cli,testing}/**', 'src/compat/web-locks/types.ts']
  const options = findFiles(root, 'src/**/*.ts', ignore)
    .flatMap((file) => [...read(file).matchAll(interfaces)])
    .filter(([, name]) => reports.includes(`export interface ${name} `))
    .filter(([, name = '']) => !forEngineAuthors.includes(name))
    .flatMap(([, name, body = '']) =>
      [...body.matchAll(/^ {2}(?:readonly )?(\w+\?: .*)$/gm)].map(([, line]) => `${name}.${line}`),
    )
  expect(options.length).toBeGreaterThan(100)
  expect(options.filter((option) => !option.endsWith('| undefined'))).toEqual([])
})
