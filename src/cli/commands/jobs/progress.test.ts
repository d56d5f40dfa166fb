import { expect, it } from 'vitest'
import type { CommandStreams } from '../../terminal/streams.ts'
import { Progress } from './progress.ts'

/** What a rerun writes to stderr if its batches of 10 jobs end at `times`. */
function writesAt(times: readonly number[], terminal: object, isJson = false): string[] {
  const writes: string[] = []
  const stderr = { ...terminal, write: (text: string) => writes.push(text) }
  const io = { stderr, env: {} } as unknown as CommandStreams
  let nowMs = 0
  const progress = new Progress({ io, isJson }, () => nowMs)
  for (const [index, time] of times.entries()) {
    nowMs = time
    progress.update({ checked: 10 * (index + 1), total: 10 * times.length, requested: index })
  }
  progress.clear()
  return writes
}

it.each([{}, { isTTY: true }])('prints nothing for a short rerun to %j', (terminal) => {
  expect(writesAt([300, 900, 1200], terminal)).toEqual([])
})

it('writes a line to a pipe every 5 s', () => {
  expect(writesAt([1000, 5900, 6000, 6100], {})).toEqual([
    'holdfast jobs: Checked 10 of 40 jobs; reruns requested: 0\n',
    'holdfast jobs: Checked 30 of 40 jobs; reruns requested: 2\n',
  ])
})

it('redraws one line that fits the terminal, and erases it at the end', () => {
  expect(writesAt([1000, 1050, 1100, 1200], { isTTY: true, columns: 24 })).toEqual([
    '\r\u001B[KChecked 10 of 40 jobs;…',
    '\r\u001B[KChecked 30 of 40 jobs;…',
    '\r\u001B[K',
  ])
})

it('writes whole lines of JSON even to a terminal', () => {
  expect(writesAt([1000, 2000], { isTTY: true }, true).map((line) => JSON.parse(line))).toEqual([
    {
      type: 'progress',
      command: 'jobs',
      checked: 10,
      total: 20,
      requested: 0,
      message: expect.any(String),
    },
  ])
})
