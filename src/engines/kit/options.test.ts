import { MongoClient } from 'mongodb'
import { expect, it, onTestFinished, vi } from 'vitest'
import { mongodb } from '../mongodb/index.ts'
import { mysql } from '../mysql/index.ts'

// Neither engine connects before its first call.
it.each([
  ['mysql', (options: object) => mysql('mysql://localhost/shop?fenceTtlMs=5000', options)],
  ['mongodb', (options: object) => mongodb(new MongoClient('mongodb://localhost/shop'), options)],
])('%s() warns about a misspelled option, and rejects other types', async (name, create) => {
  const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warning.mockRestore())
  await create({ commandTimeout: 500, readOnly: true }).close()
  expect(warning.mock.calls.map(([text]) => text)).toEqual([
    expect.stringMatching(`"commandTimeout" for ${name}\\..*Did you mean commandTimeoutMs`),
  ])
  expect(() => create(null as never)).toThrow('options must be an object, got null.')
})
