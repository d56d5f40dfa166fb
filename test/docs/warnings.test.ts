import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { WARNINGS } from '../../src/core/warnings/codes.ts'
import { sectionsOf } from '../support/docs/prose.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const read = (path: string) => readFileSync(root + path, 'utf8')
const sources = findFiles(root, 'src/**/*.{ts,tsx}', ['**/*.test.ts'])

const RULES: Record<string, string> = {
  Incidents: 'incident',
  'Lasting conditions': 'hourly',
  'Set-up': 'setup',
}

it('lists each warning code once, under its repeat rule, with a meaning and a remedy', () => {
  const listed = sectionsOf('docs/reference/warnings.md').flatMap(({ heading, text }) => {
    const rule = RULES[heading]
    return [...text.matchAll(/^- `([\w-]+)`: .+\. .+\.$/gm)].map(([, code]) => `${code} ${rule}`)
  })
  const expected = Object.entries(WARNINGS).map(([code, rule]) => `${code} ${rule}`)
  expect(listed.sort()).toEqual(expected.sort())
})

it('lists no code that nothing raises', () => {
  const text = sources
    .filter((path) => path !== 'src/core/warnings/codes.ts')
    .map(read)
    .join()
  expect(Object.keys(WARNINGS).filter((code) => !text.includes(`'${code}'`))).toEqual([])
})

it('emits process warnings in one place, so that none bypasses the table', () => {
  const emitting = sources.filter((path) => read(path).includes('process.emitWarning('))
  expect(emitting).toEqual(['src/system/emit-warning.ts'])
})
