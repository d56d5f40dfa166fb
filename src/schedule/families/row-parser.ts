import { checkName, formatValue } from '../../core/options/validation.ts'
import { parseRowTiming, type ScheduleRow } from '../options/options.ts'
import type { Ticks } from '../timing/ticks.ts'
import { ColumnChecker } from './column-checker.ts'
import type { Listing } from './listed-row.ts'

/** A row of one list. Without a usable id, its name is that of the family. */
export type ParsedRow = Listing & {
  readonly name: string
  readonly id: ScheduleRow['id'] | undefined
  /** Whether `name` is a valid name for its job. */
  readonly isNamed: boolean
  readonly error?: unknown
}

type ParsedTiming = { readonly ticks: Ticks | undefined } | { readonly error: unknown }

/** Checks the rows of one list. Rows with the same timing share it, also with the previous list. */
export class RowParser {
  readonly rows: Map<string, ParsedRow> = new Map()
  /** Whether any row has a field for its timing, even if that is `null`. */
  hasTimingField = false
  readonly columns: ColumnChecker = new ColumnChecker()
  readonly #family: string
  readonly #timings = new Map<string, ParsedTiming>()
  readonly #known: ReadonlyMap<string, ParsedTiming> | undefined

  constructor(family: string, previous: RowParser | undefined) {
    this.#family = family
    this.#known = previous && previous.#timings
  }

  /** It spreads no objects, which would double the cost of a list. */
  add(value: unknown): void {
    let name = this.#family
    let id: ParsedRow['id']
    let isNamed = false
    try {
      const data = value as ScheduleRow
      this.hasTimingField ||= data?.cron !== undefined || data?.everyMs !== undefined
      id = parseId(data)
      name = `${this.#family}:${id}`
      checkName(name)
      isNamed = true
      if (this.rows.has(name)) throw new RangeError('list() returned this id more than once.')
      const ticks = this.#parseTiming(data)
      this.columns.check(data)
      if (ticks) this.rows.set(name, { name, id, isNamed, phase: 'on', ticks, data })
      else this.rows.set(name, { name, id, isNamed, phase: 'off' })
    } catch (error) {
      this.rows.set(name, { name, id, isNamed, phase: 'invalid', error })
    }
  }

  #parseTiming({ cron, timezone, everyMs }: ScheduleRow): Ticks | undefined {
    // One tenant's invalid value must not print like the valid one of another, as `['null']` would.
    const key = [cron, timezone, everyMs]
      .map((each) => (each == null ? '' : `${typeof each} ${each}`))
      .join('\n')
    let parsed = this.#timings.get(key) ?? this.#known?.get(key)
    try {
      parsed ??= { ticks: parseRowTiming({ cron, timezone, everyMs }) }
    } catch (error) {
      parsed = { error }
    }
    this.#timings.set(key, parsed)
    if ('error' in parsed) throw parsed.error
    return parsed.ticks
  }
}

function parseId(row: ScheduleRow | undefined): ScheduleRow['id'] {
  const id: unknown = row?.id
  const isText = typeof id === 'string' && id !== ''
  if (isText || typeof id === 'bigint' || Number.isFinite(id)) return id as ScheduleRow['id']
  const got = formatValue(id)
  throw new TypeError(
    `Each row needs an id that is a string or a number, got ${got}.${idAdvice(row)}`,
  )
}

function idAdvice(row: { readonly id?: unknown; readonly _id?: unknown } | undefined): string {
  if (row?.id != null && typeof row.id === 'object') return ' Convert it to a string in list().'
  return row?._id == null ? '' : ' The row has _id, so add id: String(row._id) in list().'
}
