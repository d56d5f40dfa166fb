import { findNames } from '../kit/find-names.ts'
import type { NameQuery } from '../kit/index.ts'
import { hex } from './encoding.ts'
import type { Row } from './pool.ts'
import { MAX_NAME_BYTES } from './schema.ts'

/**
 * MariaDB may sort by only the first 1,024 bytes, so that pages would skip names. Longer keys need
 * at least a moderate sort buffer, and this is its default size.
 */
const WITH_WHOLE_SORT_KEYS = `/*M! SET STATEMENT max_sort_length = ${2 * MAX_NAME_BYTES},
  sort_buffer_size = 2097152 FOR */`

/** Implements `LogStore.names`. */
export async function listNames(
  query: NameQuery,
  send: (sql: string) => Promise<Row[]>,
): Promise<readonly string[]> {
  const nameOf = (row: Row): string => String(row['name'])
  // Results have no index of their own.
  if (query.listing === 'result') return (await send(selectPage(query, 'name'))).map(nameOf)
  return await findNames(query, {
    async byTime(rest, maxListed) {
      const rows = await send(selectByTime(rest, maxListed))
      return rows[0]?.['name'] === null ? undefined : rows.map(nameOf)
    },
    async byName(rest) {
      const rows = await send(selectByName(rest))
      return rows.map((row) => ({ name: nameOf(row), isListed: Number(row['listed']) === 1 }))
    },
  })
}

function isListed({ listing }: NameQuery): string {
  return `${listing}_until > UNIX_TIMESTAMP()`
}

function isInRange({ prefix, after }: NameQuery, name: string): string {
  // UTF-8 never contains the byte FF.
  return `${name} > ${hex(after)} AND ${name} >= ${hex(prefix)} AND ${name} < CONCAT(${hex(prefix)}, X'FF')`
}

function selectPage(query: NameQuery, name: string, condition = 'TRUE'): string {
  return `SELECT name FROM holdfast_lock
    WHERE ${condition} AND ${isListed(query)} AND ${isInRange(query, name)}
    ORDER BY ${name} LIMIT ${query.limit}`
}

/**
 * Returns only a NULL if too many names are listed. `CONCAT` keeps the optimizer off the primary
 * key, and unlike an index hint it does not fail if a key is missing.
 */
function selectByTime(query: NameQuery, maxListed: number): string {
  const excess = `FROM holdfast_lock WHERE ${isListed(query)} LIMIT 1 OFFSET ${maxListed}`
  return `${WITH_WHOLE_SORT_KEYS}
    (${selectPage(query, 'CONCAT(name)', `(SELECT 1 ${excess}) IS NULL`)})
    UNION ALL (SELECT NULL ${excess}) ORDER BY name`
}

function selectByName(query: NameQuery): string {
  return `SELECT name, ${isListed(query)} AS listed FROM holdfast_lock FORCE INDEX (PRIMARY)
    WHERE ${isInRange(query, 'name')} ORDER BY name LIMIT ${query.limit}`
}
