import { checkOptionNames, storeOptionNames } from '../../core/options/option-names.ts'
import { checkObject } from '../../core/options/validation.ts'
import { warn } from '../../system/warnings.ts'
import type { KitOptions } from './store.ts'

const OPTION_NAMES = storeOptionNames<KitOptions>('mysql and mongodb', {
  commandTimeoutMs: true,
  connectTimeoutMs: true,
  fenceTtlMs: true,
  readOnly: true,
  clock: true,
})

/**
 * Throws TypeError unless `options` is an object, and warns about each property that `KitOptions`
 * does not have. `prefix` and `namespace` throw instead. `call` is the name of your function.
 */
export function checkKitOptions(call: string, options: KitOptions): void {
  checkObject('options', options)
  checkOptionNames(options, { ...OPTION_NAMES, call }, warn)
}
