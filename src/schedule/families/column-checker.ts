import { isTypo } from '../../core/options/suggestions.ts'
import type { RowTiming } from '../options/options.ts'

/** A column that is not read, although it seems to hold a `field` that the row lacks. */
export interface MisnamedColumn {
  readonly column: string
  readonly field: keyof RowTiming
}

/** Usual names in lower case, without separators. Reading them would move existing ticks. */
const NAMES: Record<keyof RowTiming, RegExp> = {
  cron: /^cron(tab|expr|expression|pattern|schedule|spec|string|time)?$/,
  timezone: /^(cron|iana|schedule)?(timezone|tz)(id|name)?$/,
  everyMs: /^(every|(every|interval)(ms|millis|milliseconds|secs?|seconds|minutes))$/,
}

const FIELDS = Object.keys(NAMES) as (keyof RowTiming)[]

/** Finds the misnamed columns in the rows of one list. */
export class ColumnChecker {
  readonly found: MisnamedColumn[] = []
  /** The field that each name resembles, or `null` if it needs no further check. */
  readonly #meanings = new Map<string, keyof RowTiming | null>()
  /** ORMs define columns as getters of a class. */
  readonly #inherited = new Map<object, string[]>()

  check(row: RowTiming<unknown>): void {
    const lacking = lackingFields(row)
    if (lacking.length === 0) return
    for (const column of this.#suspectsOf(row)) {
      const field = this.#meaningOf(column)
      if (field === null || !lacking.includes(field) || !hasValue(row, column)) continue
      this.found.push({ column, field })
      this.#meanings.set(column, null)
    }
  }

  #suspectsOf(object: object): string[] {
    const own = Object.getOwnPropertyNames(object).filter((name) => this.#meaningOf(name) !== null)
    const prototype = Object.getPrototypeOf(object) as object | null
    if (prototype === null) return own
    const inherited = this.#inherited.getOrInsertComputed(prototype, () =>
      this.#suspectsOf(prototype),
    )
    return own.concat(inherited)
  }

  #meaningOf(column: string): keyof RowTiming | null {
    let field = this.#meanings.get(column)
    if (field === undefined) {
      const name = column.toLowerCase().replaceAll(/[^a-z]/g, '')
      field =
        FIELDS.find((each) => NAMES[each].test(name) || isTypo(each.toLowerCase(), name)) ?? null
      this.#meanings.set(column, field)
    }
    return field
  }
}

/** The fields whose absence leaves the row off, or in UTC. `null` says that this is intended. */
function lackingFields(row: RowTiming<unknown>): (keyof RowTiming)[] {
  if (row.everyMs != null) return []
  const relevant = row.cron == null ? (['cron', 'everyMs'] as const) : (['timezone'] as const)
  return relevant.filter((field) => row[field] === undefined)
}

function hasValue(row: object, column: string): boolean {
  try {
    const value: unknown = Reflect.get(row, column)
    return value != null && value !== '' && typeof value !== 'function'
  } catch {
    // The getter of a column that was not loaded must not make the row invalid.
    return false
  }
}
