import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { GROUPS } from '../../mutation/groups.mjs'
import { merge, scores } from '../../mutation/results.mjs'
import { findFiles } from '../../scripts/build/find-files.mjs'

const cwd = fileURLToPath(new URL('../..', import.meta.url))

const mutant = (line: number, status: string) => ({
  location: { start: { line, column: 1 }, end: { line, column: 2 } },
  replacement: 'true',
  status,
})

/** A thousand mutants, of which the others have the given status. */
const file = (killed: number, status = 'Survived') =>
  Array.from({ length: 1000 }, (_, line) => mutant(line, line < killed ? 'Killed' : status))

const verdicts = (files: ReturnType<typeof file>[], isComplete = true) =>
  scores(new Map(files.map((each, index) => [`${index}`, each])), isComplete).map(
    ({ isMet }) => isMet,
  )

it('lists only sources and tests that exist', () => {
  const patterns = Object.values(GROUPS).flatMap(({ files, tests }) => [...files, ...tests])
  expect(patterns.filter((pattern) => findFiles(cwd, pattern).length === 0)).toEqual([])
})

it('has a target for each file, and one for the total of a complete run', () => {
  expect(verdicts([file(850), file(950)])).toEqual([true, true, true])
  expect(verdicts([file(849), file(1000)])).toEqual([false, true, true])
  expect(verdicts([file(850), file(949)])).toEqual([true, true, false])
  expect(verdicts([file(850)], false)).toEqual([true, true])
})

it.each(['NoCoverage', 'RuntimeError'])('counts a mutant with %s as a survivor', (status) => {
  expect(verdicts([file(0, status)])).toEqual([false, false])
})

it('keeps the latest result of each mutant, and none of an excluded one', () => {
  const earlier = [mutant(1, 'Survived'), mutant(2, 'Killed')]
  expect(merge(earlier, [mutant(1, 'Killed'), mutant(3, 'Ignored')])).toEqual([
    mutant(1, 'Killed'),
    mutant(2, 'Killed'),
  ])
})
