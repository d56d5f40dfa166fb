import { expect, it } from 'vitest'
import { toView } from '../kit/log-view.ts'
import { toLog } from './schema.ts'

const request = '[1,"id",1,[]]'
const at = new Date(0)

it.each([
  {},
  { log: 'x' },
  { log: [null] },
  { log: [{ request, at: 'x' }] },
  { log: [{ request: 1, at }] },
  { log: [{ at }, { request, at }] },
  { log: [], snapshot: 1 },
])('leaves the damage in %j to replay, which affects only that name', (document) => {
  const log = toLog(document, request)
  expect(() => toView('name', log)).toThrow(/JSON|damaged|version/)
})
