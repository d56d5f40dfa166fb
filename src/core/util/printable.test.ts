import { expect, it } from 'vitest'
import { quote } from '../contract/errors.ts'
import { formatValue } from '../options/validation.ts'
import { jsonLine, visible } from './printable.ts'

const TEXT = 'é导🙂\n\u001b\u009b\u2028\u202e\u{e0041}'

it('escapes only unprintable characters, and only once', () => {
  expect(visible(TEXT)).toBe('é导🙂\\n\\u{1b}\\u{9b}\\u{2028}\\u{202e}\\u{e0041}')
  expect(visible(visible(TEXT))).toBe(visible(TEXT))
})

it.each(Object.entries({ jsonLine, quote, formatValue }))(
  '%s returns printable JSON with the same value',
  (_, format) => {
    expect(format(TEXT)).toBe('"é导🙂\\n\\u001b\\u009b\\u2028\\u202e\\udb40\\udc41"')
    expect(JSON.parse(format(TEXT))).toBe(TEXT)
  },
)
