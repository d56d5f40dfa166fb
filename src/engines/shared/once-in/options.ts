import type { OnceOptions } from '../../../core/once/once.ts'
import { MAX_FINGERPRINT_BYTES } from '../../../core/once/result.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import {
  checkFunction,
  checkObject,
  checkString,
  parseDuration,
} from '../../../core/options/validation.ts'
import { MAX_KEEP_MS } from '../../../core/records/records.ts'
import { warn } from '../../../system/warnings.ts'

/** Options of `onceIn`. */
export interface OnceInOptions extends Pick<OnceOptions, 'fingerprint' | 'onReplay'> {
  /** How long the result counts, 1 to 3155760000000 (100 years). Default: forever. */
  readonly keepMs?: number | undefined
}

const OPTION_NAMES = optionNames<OnceInOptions>('onceIn', {
  keepMs: true,
  fingerprint: true,
  onReplay: true,
})

export function parseOptions(options: OnceInOptions): OnceInOptions {
  checkObject('options', options)
  if ((options as { namespace?: unknown }).namespace !== undefined) {
    throw new TypeError('onceIn() has no namespaces. Make the namespace a part of the key.')
  }
  checkOptionNames(options, OPTION_NAMES, warn)
  const { fingerprint, onReplay, keepMs } = options
  if (fingerprint !== undefined) checkString('fingerprint', fingerprint, MAX_FINGERPRINT_BYTES)
  if (onReplay !== undefined) checkFunction('onReplay', onReplay)
  if (keepMs === undefined) return { fingerprint, onReplay }
  return { fingerprint, onReplay, keepMs: parseDuration('keepMs', keepMs, 1, MAX_KEEP_MS) }
}
