import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

function find(path: string, pattern: RegExp): string[] {
  const text = readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')
  return [...text.matchAll(pattern)].map(([, rule]) => rule as string)
}

it("has tests for each rule of a row's decision table, in the same order", () => {
  const documented = find('docs/internals/scheduler.md', /^\| (\d+\. [\w ]*\w) +\|/gm)
  const tested = find('src/schedule/rows/decision-table.test.ts', /^describe\('(.+)',/gm)
  expect(documented).not.toEqual([])
  expect(tested).toEqual(documented)
})
