const IDENTITY_LENGTH = 32

const IS_HEX_DIGIT = new Uint8Array(128)
for (const digit of '0123456789abcdef') IS_HEX_DIGIT[digit.charCodeAt(0)] = 1

/**
 * Whether a lock key's value is a Holdfast identity. It uses a table, because the branches of a
 * regular expression are unpredictable for random digits, and took 2% of an acquire and release.
 */
export function isIdentity(value: string): boolean {
  if (value.length !== IDENTITY_LENGTH) return false
  for (let index = 0; index < IDENTITY_LENGTH; index++) {
    if (IS_HEX_DIGIT[value.charCodeAt(index)] !== 1) return false
  }
  return true
}
