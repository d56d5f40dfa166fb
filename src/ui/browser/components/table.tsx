import { type ComponentChildren, Fragment, type VNode } from 'preact'
import { Empty } from './layout.tsx'

export interface Column<T> {
  readonly title: string
  readonly cell: (row: T, index: number) => ComponentChildren
  readonly isNumeric?: boolean
}

interface TableProps<T> {
  readonly label: string
  readonly rows: readonly T[]
  readonly columns: readonly (Column<T> | false)[]
  /** The title of the note that replaces a table without rows. */
  readonly empty?: string
  /** Keeps the focus on its row when live updates reorder the rows. */
  readonly rowKey?: (row: T) => string | number
  /** Content below a row, as wide as the table. */
  readonly below?: (row: T) => VNode | false
}

export function Table<T>({ label, rows, columns, empty, rowKey, below }: TableProps<T>): VNode {
  if (empty && rows.length === 0) return <Empty title={empty} />
  const shown = columns.filter((column) => column !== false)
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {shown.map(({ title, isNumeric }) => (
            <th key={title} scope="col" class={isNumeric ? 'numeric' : ''}>
              {title}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row, index) => {
          const extra = below?.(row)
          return (
            <Fragment key={rowKey?.(row) ?? index}>
              <tr>
                {shown.map(({ title, cell, isNumeric }) => (
                  <td key={title} data-title={title} class={isNumeric ? 'numeric' : ''}>
                    {cell(row, index)}
                  </td>
                ))}
              </tr>
              {extra && (
                <tr class="below">
                  <td colSpan={shown.length}>{extra}</td>
                </tr>
              )}
            </Fragment>
          )
        })}
      </tbody>
    </table>
  )
}
