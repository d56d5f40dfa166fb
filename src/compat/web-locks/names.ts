import { MAX_NAME_BYTES } from '../../core/options/validation.ts'
import { exception } from './exception.ts'

/** Precedes the four hex digits of an escaped code unit. A noncharacter, so rare in names. */
const ESCAPE = '\uFDD0'

/**
 * Maps a Web Locks name to an engine name, escaping lone surrogates, which UTF-8 cannot encode.
 * Throws a NotSupportedError if it is too long.
 */
export function toLockName(prefix: string, name: string): string {
  const text = name.replaceAll(/\p{Surrogate}|\uFDD0/gu, (unit) => {
    return ESCAPE + unit.charCodeAt(0).toString(16)
  })
  const maxBytes = MAX_NAME_BYTES - Buffer.byteLength(prefix)
  if (Buffer.byteLength(text) > maxBytes) {
    throw exception('NotSupportedError', `name must be at most ${maxBytes} bytes of UTF-8.`)
  }
  return prefix + text
}

export function fromLockName(prefix: string, lock: string): string {
  return lock.slice(prefix.length).replaceAll(/\uFDD0([0-9a-f]{4})/g, (_, unit: string) => {
    return String.fromCharCode(Number.parseInt(unit, 16))
  })
}
