import { expect, it } from 'vitest'
import { describeProcess } from './owner-info.ts'

it('escapes control characters in the description of a process', () => {
  expect(describeProcess({ pid: 1, host: 'a\n', label: '\u001b[2J导出' })).toBe(
    'process 1 on a\\n (\\u{1b}[2J导出)',
  )
})
