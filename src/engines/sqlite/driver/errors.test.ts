import { expect, it } from 'vitest'
import { isBusy, isFull, resultCode } from './errors.ts'

const thrown = (message: string, more: object = {}) =>
  Object.assign(new Error(message), { code: 'ERR_SQLITE_ERROR', ...more })

it('knows what SQLite says by its code, and by its words where there is none', () => {
  expect(isBusy(thrown('database is locked', { errcode: 517 }))).toBe(true)
  expect(isBusy(thrown('database is locked'))).toBe(true)
  expect(isFull(thrown('database or disk is full'))).toBe(true)
  expect(resultCode(thrown('near "x": syntax error'))).toBeUndefined()
  expect(resultCode(new Error('database is locked'))).toBeUndefined()
  expect(resultCode(undefined)).toBeUndefined()
})

it('knows a quota and a limit that are used up as a disk without room', () => {
  expect(isFull(thrown('disk I/O error', { errcode: 778 }))).toBe(true)
  expect(isFull(thrown('disk I/O error', { errcode: 4874 }))).toBe(true)
  expect(isFull(thrown('disk I/O error', { errcode: 266 }))).toBe(false)
})
