import { type ComponentChildren, Fragment, type VNode } from 'preact'
import { Empty } from './layout.tsx'

export interface Column<T> {
  readonly title: string
  readonly cell: (row: T, index: number) => ComponentChildren
  readonly isNumeric?: boolean
  /** The name of the server's order for this column. A leading `-` reverses it. */
  readonly sort?: string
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
  readonly sort?: string
  readonly onSort?: (sort: string) => void
}

export function Table<T>(props: TableProps<T>): VNode {
  const { label, rows, columns, empty, rowKey, below, sort: order, onSort } = props
  if (empty && rows.length === 0) return <Empty title={empty} />
  const shown = columns.filter((column) => column !== false)
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {shown.map(({ title, isNumeric, sort }) => (
            <th
              key={title}
              scope="col"
              class={isNumeric ? 'numeric' : ''}
              aria-sort={
                sort && order === sort
                  ? 'ascending'
                  : order === `-${sort}`
                    ? 'descending'
                    : undefined
              }
            >
              {sort ? (
                <button type="button" onClick={() => onSort?.(order === sort ? `-${sort}` : sort)}>
                  {title}
                </button>
              ) : (
                title
              )}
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
