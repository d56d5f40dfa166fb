import { expect, it } from 'vitest'
import { findCallSite } from './call-site.ts'

it.each([
  [
    '/app (1)/job.js:3:4',
    [
      'f (file:///m/dist/holdfast.js:1:1)',
      'Mutex.run (file:///m/dist/core/holdfast.js:2:1)',
      'new Promise (<anonymous>)',
      'tick (node:internal/task:1:1)',
      'async job (/app (1)/job.js:3:4)',
    ],
  ],
  ['C:\\app\\job.js:3:4', ['f (C:\\m\\dist\\holdfast.js:1:1)', 'C:\\app\\job.js:3:4']],
  [
    '/out.js:1:40',
    ['f (/out.js:1:10)', 'Object.acquire (/out.js:1:20)', 'e.run (/out.js:1:30)', '/out.js:1:40'],
  ],
  [undefined, []],
])('finds the call site %s', (expected, frames) => {
  expect(findCallSite(['Error', ...frames].join('\n    at '))).toBe(expected)
})
