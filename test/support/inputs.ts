/** Generated user input, for the tests of what Holdfast prints. */
import * as fc from 'fast-check'

/** Every generated password contains this between its other characters, so a part is found too. */
export const PASSWORD_MARK: RegExp = /zqx/i

const PUNCTUATION = [
  ...Array.from('!"#$%&\'()*+,-./:;<=>?@[\\]^_`{|}~ é\n\t'),
  '😀',
  '%40',
  '://',
  '',
]

/** Passwords with the given characters, by default with all that are special somewhere. */
export function passwords(characters: readonly string[] = PUNCTUATION): fc.Arbitrary<string> {
  const part = fc.tuple(fc.constantFrom(...characters), fc.constantFrom('zqx', 'zqx1', '7zqx'))
  return fc
    .tuple(fc.constantFrom('Zqx', 'zqx', '7'), fc.array(part, { minLength: 1, maxLength: 4 }))
    .map(([start, parts]) => start + parts.flat().join(''))
}

/** Text that is special to a terminal, a shell, HTML, a URL, a glob or a Prometheus label. */
export const AWKWARD: readonly string[] = [
  ...Array.from('é😀 \'"\\;!#~*?[]{}-=%&/:.,\n\r\t'),
  '--',
  '%25',
  '$(touch X)',
  '`touch X`',
  '__proto__',
  'constructor',
  '\x1b[31m',
  '\x1b]0;T\x07',
  '\x9b',
  '\x7f',
  '\u202e',
  '\u200d',
  '\u2028',
  '\u00a0',
  '<img src=x onerror=alert(1)>',
]

export const awkwardTexts: fc.Arbitrary<string> = fc
  .array(fc.constantFrom(...AWKWARD), { minLength: 2, maxLength: 5 })
  .map((parts) => parts.join(''))

/** How many times as many cases to generate. */
export const INPUT_ROUNDS: number = Number(process.env['HOLDFAST_INPUT_ROUNDS'] ?? 1)
