import { MongoClient } from 'mongodb'
import { expect, it, onTestFinished, vi } from 'vitest'
import { mongodb } from '../mongodb/index.ts'
import { mysql } from '../mysql/index.ts'

// Neither engine connects before its first call.
it.each([
  ['mysql', (options: object) => mysql('mysql://localhost/shop?fenceTtlMs=5000', options)],
  ['mongodb', (options: object) => mongodb(new MongoClient('mongodb://localhost/shop'), options)],
])(
  '%s() refuses a misspelled option and other types, and warns about any other option',
  async (name, create) => {
    const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
    onTestFinished(() => warning.mockRestore())
    expect(() => create({ commandTimeout: 500 })).toThrow(
      new RegExp(`"commandTimeout" for ${name}\\..*Did you mean commandTimeoutMs`),
    )
    await create({ region: 'eu', readOnly: true }).close()
    expect(warning.mock.calls.map(([text]) => text)).toEqual([
      expect.stringContaining(`"region" for ${name}`),
    ])
    expect(() => create(null as never)).toThrow('options must be an object, got null.')
  },
)
