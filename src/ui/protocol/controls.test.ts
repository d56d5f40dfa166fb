import { expect, it } from 'vitest'
import { controlFor } from './controls.ts'
import type { Problem } from './views.ts'

const TICK = '--if-tick 2026-01-01T00:00:00Z'
const GROUP = '--if-error 0123abcd --same-error'

it.each([
  ['long-wait', undefined, undefined],
  ['long-wait', 'holdfast release --force --fence 1 a', 'release'],
  ['job-failed', `holdfast jobs --retry-failed=-a ${TICK}`, 'rerun'],
  ['job-failed', `holdfast jobs --retry-failed 'a --if-tick b' ${GROUP}`, undefined],
  ['job-failed', `holdfast jobs --retry-failed a ${GROUP} 'a --if-tick b'`, undefined],
  ['job-failed', `holdfast jobs --runs --exact 'a --retry-failed ${TICK}'`, undefined],
  ['job-overdue', `holdfast jobs --run-now 'a --retry-failed' ${TICK}`, undefined],
])('finds the button of a %s problem with the command %s', (type, command, control) => {
  expect(controlFor({ type, command } as Problem)).toBe(control)
})
