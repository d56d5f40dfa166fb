import { expect, it } from 'vitest'
import { describeNextRun, dueTickOf, type JobAction } from './jobs.ts'

type State = Parameters<typeof describeNextRun>[1]

const job: State = {
  failedTick: 10,
  paused: false,
  checkedAt: 100,
  nextTick: 900,
  requested: [],
  pendingRetries: [],
  runs: [{ tick: 10 }],
}
const retry = (dueAt: number) => ({ pendingRetries: [{ tick: 10, attempt: 2, dueAt }] })

it.each<[JobAction, Partial<State>, RegExp]>([
  ['resume', { paused: true, ...retry(50) }, /^A pending retry \(attempt 2\) starts at once\./],
  ['resume', { paused: true, nextTick: 50 }, /^The job continues with its next tick\.$/],
  ['run-now', retry(1000), /starts in 900ms, even if this run succeeds.*tick waits for the retry/],
  [
    'run-now',
    { runs: [{ tick: 11, manual: true }], pendingRetries: [{ tick: 11, attempt: 2, dueAt: 1000 }] },
    /starts in 900ms, even if this run succeeds.*The next tick is due in 800ms\.$/,
  ],
  ['run-now', { paused: true, ...retry(50) }, /waits until the job is resumed, even if/],
  ['run-now', { runs: [{ tick: 10, external: true }] }, /only at the next call of its trigger/],
  ['run-now', { deferredAt: 0 }, /^The run starts only when its family is resumed\./],
  ['resume', { deferredAt: 0, ...retry(50) }, /\(attempt 2\) starts when its family is resumed/],
  ['retry-failed', retry(300), /^The next tick is due in 800ms\.$/],
  [
    'pause',
    { requested: [{ tick: 90, requestedAt: 90 }] },
    /^Requested runs still start\. No tick/,
  ],
  ['cancel', { nextTick: 50, ...retry(300) }, /^A tick is already due\.$/],
  ['cancel', { nextTick: null }, /^No tick is scheduled\.$/],
])('says what runs after %s with %j', (action, state, expected) => {
  expect(describeNextRun(action, { ...job, ...state }, (ms) => `${ms}ms`)).toMatch(expected)
})

it.each<[Partial<State>, number | undefined]>([
  [{}, undefined],
  [{ nextTick: null }, undefined],
  [{ nextTick: 100 }, 100],
  [{ nextTick: 50, deferredAt: 0 }, 50],
  [{ nextTick: 50, paused: true }, undefined],
  [{ nextTick: 50, runs: [{ tick: 10, external: true }] }, undefined],
])('finds the due tick of a job with %j', (state, expected) => {
  expect(dueTickOf({ ...job, ...state })).toBe(expected)
})
