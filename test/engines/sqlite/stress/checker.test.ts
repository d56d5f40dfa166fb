import { expect, it } from 'vitest'
import { orphanedMs, problemsOf, readJournal } from './checker.ts'

const turnsOf = (...lines: readonly string[]) => readJournal(lines.join('\n')).turns

it('accepts turns that do not overlap', () => {
  const turns = turnsOf('start a 5 100', 'done a 5 200 1', 'start a 6 200', 'start a 7 5200 2200')
  expect(problemsOf('a', turns, 1)).toEqual([])
  expect(problemsOf('a', turns, 3)).toEqual([])
  expect(orphanedMs(turns, 2)).toEqual([5])
  expect(orphanedMs(turns, 1)).toEqual([])
})

it.each([
  ['overlapping turns', 2, ['start a 5 100', 'done a 5 200 1', 'start a 6 150', 'done a 6 300 2']],
  [
    'a decreasing fencing token',
    2,
    ['start a 6 100', 'done a 6 200 1', 'start a 5 300', 'done a 5 400 2'],
  ],
  ['a lost update', 1, ['start a 5 100', 'done a 5 200 1', 'start a 6 300', 'done a 6 400 1']],
  ['a count that is too small', 0, ['start a 5 100', 'done a 5 200 1']],
  ['a count that is too large', 2, ['start a 5 100', 'done a 5 200 1']],
])('detects %s', (_, total, lines) => {
  expect(problemsOf('a', turnsOf(...lines), total)).not.toEqual([])
})

it('parses failures, lost leases and a clean exit from a journal', () => {
  const text = 'start a 5 100\nlost a 5 200 "it is over"\nfailed 300 "X: no such thing"\nend 400\n'
  expect(readJournal(text)).toMatchObject({
    turns: [{ lost: { reason: 'it is over', afterMs: 0.1 }, to: 100 }],
    failures: ['X: no such thing'],
    hasEnded: true,
  })
})
