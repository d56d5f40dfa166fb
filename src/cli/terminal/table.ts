import { displayWidth, truncate } from './layout.ts'

export interface Column {
  readonly title: string
  /** Aligns the cells to the right. */
  readonly alignRight?: boolean
  /** The minimum width. A column without one is never truncated. */
  readonly minWidth?: number
  /** The preferred width. Optional columns are dropped before this one gets any narrower. */
  readonly preferredWidth?: number
  /** Makes the column optional. The column with the highest value is dropped first. */
  readonly dropPriority?: number
}

/** The available width, and the style of the header row. */
export interface TableOptions {
  readonly width: number
  readonly styleHeader: (text: string) => string
}

interface SizedColumn extends Column {
  /** The position of its cell in a row. */
  readonly index: number
  width: number
}

const GAP = '  '

/**
 * Formats a header and rows, omitting empty columns. Lines exceed `width` only if no column can be
 * truncated or dropped any further.
 */
export function formatTable(
  columns: readonly Column[],
  rows: readonly (readonly string[])[],
  { width, styleHeader }: TableOptions,
): string[] {
  const header = columns.map((column) => column.title)
  const contentWidth = (index: number): number =>
    [header, ...rows].reduce((max, row) => Math.max(max, displayWidth(row[index] ?? '')), 0)
  const measured = columns
    .map((column, index) => ({ ...column, index, width: contentWidth(index) }))
    .filter(({ index }) => rows.some((row) => row[index]))
  const fitted = fitColumns(measured, width)
  return [styleHeader(formatRow(header, fitted)), ...rows.map((row) => formatRow(row, fitted))]
}

function fitColumns(columns: readonly SizedColumn[], width: number): SizedColumn[] {
  const preferred = shrink(columns, width, (column) => column.preferredWidth ?? column.minWidth)
  if (totalWidth(preferred) <= width) return preferred
  const priority = Math.max(0, ...columns.map((column) => column.dropPriority ?? 0))
  if (priority === 0) return shrink(columns, width, (column) => column.minWidth)
  const remaining = columns.filter((column) => column.dropPriority !== priority)
  return fitColumns(remaining, width)
}

/** Narrows the widest column until all fit. Columns with a preferred width are narrowed last. */
function shrink(
  columns: readonly SizedColumn[],
  width: number,
  minWidthOf: (column: Column) => number | undefined,
): SizedColumn[] {
  const result = columns.map((column) => ({ ...column }))
  const rank = (column: Column): number => (column.preferredWidth === undefined ? 0 : 1)
  while (totalWidth(result) > width) {
    const [next] = result
      .filter((column) => column.width > (minWidthOf(column) ?? Infinity))
      .sort((a, b) => rank(a) - rank(b) || b.width - a.width)
    if (next === undefined) break
    next.width--
  }
  return result
}

function totalWidth(columns: readonly SizedColumn[]): number {
  return columns.reduce((sum, column) => sum + column.width, GAP.length * (columns.length - 1))
}

function formatRow(row: readonly string[], columns: readonly SizedColumn[]): string {
  const cells = columns.map((column) => {
    const cell = truncate(row[column.index] ?? '', column.width)
    const padding = ' '.repeat(Math.max(0, column.width - displayWidth(cell)))
    return column.alignRight ? padding + cell : cell + padding
  })
  return cells.join(GAP).trimEnd()
}
