type Execute = (sql: string, values?: readonly string[]) => unknown
type Method = (...args: unknown[]) => unknown

type Fields = Readonly<Record<string, unknown>>

const SERVER_STATUS_IN_TRANS = 1

/** Detects clients by their methods, because class names do not survive bundling. */
export function adapt(client: unknown): Execute | undefined {
  const members = Object(client) as Readonly<Record<string, unknown>>
  const has = (name: string): boolean => typeof members[name] === 'function'
  const call = (name: string, ...args: unknown[]): unknown => (members[name] as Method)(...args)
  // On a pool, BEGIN and later statements may use different connections.
  if (has('getConnection')) return undefined
  // Prisma
  if (has('$executeRawUnsafe')) {
    if (has('$connect')) return undefined
    return (sql, values = []) =>
      call(sql.startsWith('SELECT') ? '$queryRawUnsafe' : '$executeRawUnsafe', sql, ...values)
  }
  // Kysely and Knex
  if (members['isTransaction'] === true) {
    if (has('raw')) return (sql, values = []) => call('raw', sql, values)
    const query = (sql: string): object => ({
      kind: 'RawNode',
      sqlFragments: [sql],
      parameters: [],
    })
    return (sql, parameters = []) =>
      call('executeQuery', { sql, parameters, query: query(sql), queryId: {} })
  }
  // Drizzle takes parameters only from an object like those of its template tag.
  if (has('select')) {
    if (!has('rollback')) return undefined
    return (sql, params) =>
      call('execute', params ? { getSQL: () => ({ toQuery: () => ({ sql, params }) }) } : sql)
  }
  // Sequelize
  if (has('afterCommit')) {
    const sequelize = members['sequelize'] as { query: Method }
    return (sql, replacements) =>
      sequelize.query(sql, { transaction: client, logging: false, replacements })
  }
  // A mysql2 connection in callback form
  if (has('promise')) return adapt(call('promise'))
  // A connection in promise form, or TypeORM's entity manager or query runner
  const isOneConnection =
    has('beginTransaction') || has('startTransaction') || members['queryRunner']
  return has('query') && isOneConnection ? (sql, values) => call('query', sql, values) : undefined
}

/** The text in each row of a reply to a SELECT of one column. */
export function columnOf(reply: unknown): string[] {
  const { rows = reply } = reply as Fields
  const [first] = rows as unknown[]
  // Some clients return `[rows, fields]`. With `rowsAsArray`, a row is an array too.
  const isPair = Array.isArray(first) && !isText(first[0])
  return ((isPair ? first : rows) as unknown[]).map(textOf)
}

/** The status in the reply to a statement without rows, or `undefined` if the client omits it. */
export function isInTransaction(reply: unknown): boolean | undefined {
  const { serverStatus } = Object(Array.isArray(reply) ? reply[0] : reply) as Fields
  if (typeof serverStatus !== 'number') return undefined
  return (serverStatus & SERVER_STATUS_IN_TRANS) !== 0
}

/** The number of the server's error, or 0. Its message depends on `lc_messages`. */
export function errorNumberOf(error: unknown, depth = 4): number {
  if (typeof error !== 'object' || error === null || depth === 0) return 0
  const { errno, originalCode, parent, meta, driverAdapterError, cause } = error as Fields
  // Sequelize uses `parent`, Drizzle uses `cause`, and Prisma uses the others too.
  const inner = parent ?? meta ?? driverAdapterError ?? cause
  return Number(errno ?? originalCode) || errorNumberOf(inner, depth - 1)
}

/** With `typeCast`, text may arrive as bytes. */
function isText(value: unknown): value is string | Uint8Array {
  return typeof value === 'string' || value instanceof Uint8Array
}

/** With `nestTables`, a row has one object per table. */
function textOf(value: unknown): string {
  if (isText(value)) return typeof value === 'string' ? value : Buffer.from(value).toString()
  if (typeof value === 'object' && value !== null) return textOf(Object.values(value)[0])
  throw new TypeError("The client's typeCast must return text columns as strings or buffers.")
}
