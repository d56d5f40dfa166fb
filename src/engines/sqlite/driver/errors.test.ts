import { expect, it } from 'vitest'
import { isBusy, isFull, resultCode } from './errors.ts'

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
