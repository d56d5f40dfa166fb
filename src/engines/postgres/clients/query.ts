/** Runs one statement with text parameters and resolves to its rows. */
export type Query = (text: string, values: readonly string[]) => Promise<readonly PostgresRow[]>

export type PostgresRow = Readonly<Record<string, unknown>>

export interface Result {
  readonly rows: readonly PostgresRow[]
}

/** The rows of the last of several statements. */
export function lastRows(result: unknown): readonly PostgresRow[] {
  const last = Array.isArray(result) ? (result as Result[]).at(-1) : (result as Result)
  return last?.rows ?? []
}

/** Reads a column whose name is one lowercase word, even if the client changes its case. */
export function columnValue(row: PostgresRow | undefined, column: string): unknown {
  if (row === undefined || column in row) return row?.[column]
  return Object.entries(row).find(([name]) => name.toLowerCase() === column)?.[1]
}

/** Read/write splitters send a plain SELECT to a replica, even if it calls a writing function. */
export function onPrimary(select: string): string {
  return `${select} FOR UPDATE`
}

/** Replaces the placeholders with string literals. */
export function inlineParameters(text: string, values: readonly string[]): string {
  const [value] = values
  if (value === undefined) return text
  if (values.length === 1) {
    // Hot path: faster than a regular expression.
    const index = text.indexOf('$1')
    return text.slice(0, index) + toLiteral(value) + text.slice(index + 2)
  }
  return text.replace(/\$(\d+)/g, (_, number: string) =>
    toLiteral(values[Number(number) - 1] ?? ''),
  )
}

/** `$` and `?` are escaped because some clients replace placeholders even inside a literal. */
function toLiteral(value: string): string {
  return `E'${value.replace(/[\\'$?]/g, (char) => `\\x${char.charCodeAt(0).toString(16)}`)}'`
}
