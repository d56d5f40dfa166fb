import { expect, it, onTestFinished, vi } from 'vitest'
import { UnsupportedError } from '../../../core/contract/errors.ts'
import { loadBinding } from './binding.ts'

it('explains what to use if the runtime has no SQLite', () => {
  const builtin = vi.spyOn(process, 'getBuiltinModule').mockReturnValue(undefined)
  onTestFinished(() => builtin.mockRestore())
  expect(loadBinding).toThrow(UnsupportedError)
  expect(loadBinding).toThrow('has no node:sqlite. Use Node.js 26 or newer')
})

it('opens a connection that does not block while the file is locked', () => {
  const connection = loadBinding()(':memory:')
  expect(connection.prepare('PRAGMA busy_timeout').get()?.['timeout']).toBe(0)
  connection.close()
})
