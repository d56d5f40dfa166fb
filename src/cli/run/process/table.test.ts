import { expect, it, onTestFinished, vi } from 'vitest'
import { isAlive } from './table.ts'

it.each([
  ['EPERM', true],
  ['ESRCH', false],
])('isAlive takes %s for %s', (code, expected) => {
  const kill = vi.spyOn(process, 'kill').mockImplementation(() => {
    throw Object.assign(new Error(`kill ${code}`), { code })
  })
  onTestFinished(() => kill.mockRestore())
  expect(isAlive(process.pid)).toBe(expected)
})
