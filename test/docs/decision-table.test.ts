import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { sectionAt } from '../support/docs/prose.ts'
import { anchorOf } from '../support/package/links.ts'

function read(path: string): string {
  return readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')
}

function find(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, rule]) => rule as string)
}

describe.each([
  ['The decision table', 'families', ['row-plan.ts']],
  ['The decision table of a call', 'trigger', ['call-plan.ts', 'run-tick.ts']],
])('%s', (heading, folder, files) => {
  const section = sectionAt(`docs/internals/scheduler.md#${anchorOf(heading)}`)
  const documented = find(section, /^\| (\d+\. [\w ]*\w) +\|/gm)

  it('numbers its rules from 1', () => {
    expect(documented).not.toEqual([])
    expect(documented.map((rule) => Number.parseInt(rule, 10))).toEqual(
      documented.map((_, index) => index + 1),
    )
  })

  it('has the numbers, names and order of the comments in the code', () => {
    const code = files.map((file) => read(`src/schedule/${folder}/${file}`)).join('\n')
    expect(find(code, /^ +\/\/ (\d+\. [^.\n]+)/gm)).toEqual(documented)
  })

  it('has tests for each rule, in the same order', () => {
    const tests = read(`src/schedule/${folder}/decision-table.test.ts`)
    expect(find(tests, /^describe\('(.+)',/gm)).toEqual(documented)
  })
})
