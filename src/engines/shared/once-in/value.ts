// The column `value`: a claim, or the Base64 of a result in the format of `once`.
import { randomUUID } from 'node:crypto'
import { HoldfastError, quote } from '../../../core/contract/errors.ts'
import {
  decodeResult,
  emptiedWarning,
  encodeResult,
  isFailedFetch,
} from '../../../core/once/result.ts'
import { warn } from '../../../system/warnings.ts'

/** Not in the alphabet of Base64. */
const CLAIM_MARK = '!'

export function createClaim(): string {
  return CLAIM_MARK + randomUUID()
}

/**
 * Throws for a result that `once` would not replay. Without a result the work must be undone, and
 * a caller must not take undone work for a success.
 */
export function encodeValue(
  key: string,
  result: unknown,
  fingerprint: string | undefined,
): { readonly value: string; readonly copy: unknown } {
  const call = `onceIn(${quote(key)})`
  if (isFailedFetch(result)) {
    throw new TypeError(
      `The work of ${call} returned a fetched response with status ${(result as Response).status}, so it was undone. It can be retried.`,
    )
  }
  const refuse = (problem: string): never => {
    throw new TypeError(
      `The result of ${call} cannot be stored, so its work was undone: ${problem}.`,
    )
  }
  const text = encodeResult(result, fingerprint, (type) => warn(emptiedWarning(call, type)), refuse)
  try {
    return {
      value: Buffer.from(text).toString('base64'),
      copy: decodeResult(key, text, fingerprint),
    }
  } catch {
    return refuse('this process cannot read its BigInt back')
  }
}

export function decodeValue(key: string, value: string, fingerprint: string | undefined): unknown {
  if (value.startsWith(CLAIM_MARK)) {
    throw new HoldfastError(
      'HOLDFAST_RESULT_NOT_STORED',
      `A transaction committed while the work of onceIn(${quote(key)}) was running, so that work may be incomplete. Check its writes. To run it again, call forgetResultIn().`,
      { lock: key },
    )
  }
  return decodeResult(key, Buffer.from(value, 'base64').toString(), fingerprint)
}

/** Keeps the client's own error, which retry loops examine, but not the statement's result. */
export function redact(value: unknown, secret: string, depth = 4): unknown {
  if (typeof value === 'string') {
    // PostgreSQL quotes only the start of a long value.
    return value
      .replaceAll(secret, '[result]')
      .replace(/[A-Za-z0-9+/]{16,}/g, (text) => (secret.startsWith(text) ? '[result]' : text))
  }
  if (typeof value !== 'object' || value === null || depth === 0) return value
  for (const field of Object.getOwnPropertyNames(value)) {
    Reflect.set(value, field, redact(Reflect.get(value, field), secret, depth - 1))
  }
  return value
}
