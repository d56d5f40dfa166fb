import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { checkObject } from '../../core/options/validation.ts'
import { warn } from '../../system/warnings.ts'
import type { KitOptions } from './store.ts'

const { all } = optionNames<KitOptions>('mysql and mongodb', {
  commandTimeoutMs: true,
  connectTimeoutMs: true,
  fenceTtlMs: true,
  readOnly: true,
  clock: true,
})

/**
 * Throws TypeError unless `options` is an object, and warns about each property that `KitOptions`
 * does not have. `call` is the name of your function, for that warning.
 */
export function checkKitOptions(call: string, options: KitOptions): void {
  checkObject('options', options)
  checkOptionNames(options, { call, all }, warn)
}
