import { expect, it } from 'vitest'
import { isPermanent, mayClear } from '../../../core/contract/failures.ts'
import { isBusy, isFull, resultCode, toEngineError } from './errors.ts'

const thrown = (message: string, more: object = {}) =>
  Object.assign(new Error(message), { code: 'ERR_SQLITE_ERROR', ...more })

it('classifies a SQLite error by its result code, or by its message if it has no code', () => {
  expect(isBusy(thrown('database is locked', { errcode: 517 }))).toBe(true)
  expect(isBusy(thrown('database is locked'))).toBe(true)
  expect(isFull(thrown('database or disk is full'))).toBe(true)
  expect(resultCode(thrown('near "x": syntax error'))).toBeUndefined()
  expect(resultCode(new Error('database is locked'))).toBeUndefined()
  expect(resultCode(undefined)).toBeUndefined()
})

it('treats an exceeded quota or file size limit as a full disk', () => {
  expect(isFull(thrown('disk I/O error', { errcode: 778 }))).toBe(true)
  expect(isFull(thrown('disk I/O error', { errcode: 4874 }))).toBe(true)
  expect(isFull(thrown('disk I/O error', { errcode: 266 }))).toBe(false)
})

it.each([
  ['out of memory', 7, { mayClear: true, isPermanent: false }],
  ['database or disk is full', 13, { mayClear: false, isPermanent: false }],
  ['attempt to write a readonly database', 8, { mayClear: false, isPermanent: true }],
  ['file is not a database', 26, { mayClear: false, isPermanent: true }],
])('concludes only what "%s" proves', (message, errcode, expected) => {
  const call = { operation: 'acquire', lock: 'm' }
  const error = toEngineError(call, 'locks.db', thrown(message, { errcode }), 'none')
  expect({ mayClear: mayClear(error), isPermanent: isPermanent(error) }).toEqual(expected)
  expect(error.message).toContain(message)
})
