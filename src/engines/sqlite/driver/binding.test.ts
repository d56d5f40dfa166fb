import { expect, it, vi } from 'vitest'
import { UnsupportedError } from '../../../core/contract/errors.ts'
import { loadBinding } from './binding.ts'

it('prefers node:sqlite to the peer dependency', () => {
  const opened: unknown[] = []
  class DatabaseSync {
    constructor(...args: unknown[]) {
      opened.push(args)
    }
  }
  const peer = vi.fn()
  loadBinding(() => ({ DatabaseSync }), peer)('locks.db')
  expect(opened).toEqual([['locks.db', { timeout: 0 }]])
  expect(peer).not.toHaveBeenCalled()
})

it('explains what to install if no SQLite binding is available', () => {
  const missing = () => {
    throw new Error('Cannot find module')
  }
  const load = () => loadBinding(() => undefined, missing)
  expect(load).toThrow(UnsupportedError)
  expect(load).toThrow(/Node 22\.13 or newer, or run: npm install @photostructure\/sqlite/)
})

it('opens a database, and restores process.emitWarning', () => {
  const before = Object.getOwnPropertyDescriptor(process, 'emitWarning')
  const connection = loadBinding()(':memory:')
  expect(connection.prepare('SELECT 7 AS n').get()?.['n']).toBe(7)
  connection.close()
  expect(Object.getOwnPropertyDescriptor(process, 'emitWarning')).toEqual(before)
})
