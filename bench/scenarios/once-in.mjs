import { entryPoint, libraryFolder } from '../suite/library.mjs'
import { startMysql } from '../suite/mysql.mjs'
import { startPostgres } from '../suite/postgres.mjs'

export const CALLERS = 8
export const [ONCE_IN, ONCE, UNIQUE] = ['onceIn', 'once', 'unique column']
const ROUND_MS = 1000
const WARM_UP_MS = 4000

const DATABASES = {
  postgres: {
    label: 'PostgreSQL',
    start: startPostgres,
    insert: 'INSERT INTO debit VALUES ($1, 100)',
    orSkip: 'ON CONFLICT DO NOTHING',
    async open(url) {
      const { default: pg } = await import('pg')
      const pool = new pg.Pool({ connectionString: url })
      return { pool, connect: () => pool.connect(), rowsOf: ({ rows }) => rows }
    },
  },
  mysql: {
    label: 'MySQL',
    start: (context) => startMysql(context, 'mysql'),
    insert: 'INSERT INTO debit VALUES (?, 100)',
    orSkip: 'ON DUPLICATE KEY UPDATE amount = amount',
    async open(url) {
      const { createPool } = await import('mysql2/promise')
      const pool = createPool(url.split('?')[0])
      return { pool, connect: () => pool.getConnection(), rowsOf: ([rows]) => rows }
    },
  },
}

/** Resolves to a function that debits a request once, and one that counts the debits. */
async function prepare(stack, engine, name, url) {
  const { open, insert, orSkip } = DATABASES[engine]
  const { pool, connect, rowsOf } = await open(url)
  stack.defer(() => pool.end())
  const { onceIn, onceInSchema } = await import(entryPoint(libraryFolder, `./${engine}`))
  await pool.query(onceInSchema())
  const constraint = name === UNIQUE ? 'UNIQUE' : ''
  await pool.query(`CREATE TABLE debit (request varchar(64) ${constraint}, amount int)`)
  const transaction = async (work) => {
    const connection = await connect()
    try {
      await connection.query('BEGIN')
      const result = await work(connection)
      await connection.query('COMMIT')
      return result
    } finally {
      connection.release()
    }
  }
  const debit = async (connection, key) => {
    await connection.query(name === UNIQUE ? `${insert} ${orSkip}` : insert, [key])
    return { key, amount: 100 }
  }
  const count = async () => Number(rowsOf(await pool.query('SELECT count(*) AS n FROM debit'))[0].n)
  const plain = (key) => transaction((connection) => debit(connection, key))
  if (name === UNIQUE) return { count, pay: plain }
  if (name === ONCE_IN) {
    return { count, pay: (key) => transaction((each) => onceIn(each, key, () => debit(each, key))) }
  }
  const holdfast = stack.use(await (await import(entryPoint(libraryFolder))).connect(url))
  return { count, pay: (key) => holdfast.once(key, () => plain(key)) }
}

/** Resolves to the calls per second. `nextKey` gives each call its request. */
async function rate(pay, nextKey, durationMs) {
  const startedAt = performance.now()
  let calls = 0
  const loop = async () => {
    for (; performance.now() - startedAt < durationMs; calls++) await pay(nextKey())
  }
  await Promise.all(Array.from({ length: CALLERS }, loop))
  return (1000 * calls) / (performance.now() - startedAt)
}

async function measure(each, durationMs) {
  let replays = 0
  const perSecond = await rate(each.pay, () => `payment:${each.keys++}`, durationMs)
  const known = () => `payment:${replays++ % each.keys}`
  const replaysPerSecond = await rate(each.pay, known, durationMs / 2)
  if ((await each.count()) !== each.keys) throw new Error('A request was not debited exactly once.')
  return { perSecond, replaysPerSecond }
}

/** @type {(import('./index.mjs').Scenario & { label: string })[]} */
export const onceInScenarios = Object.entries(DATABASES).map(([engine, { label, start }]) => ({
  name: `once-in-${engine}`,
  label,
  title: `Payments in a transaction on ${label}, with ${CALLERS} callers`,
  columns: { perSecond: 'First calls/s', replaysPerSecond: 'Duplicates/s' },
  baseline: ONCE_IN,
  budgetMs: 90_000,
  standalone: true,
  async run(context) {
    const backend = await start(context)
    await using stack = new AsyncDisposableStack()
    const cases = []
    for (const name of [ONCE_IN, ONCE, UNIQUE]) {
      const { url } = await backend.target()
      const contender = { name, kind: 'baseline' }
      const each = { contender, keys: 0, ...(await prepare(stack, engine, name, url)) }
      await measure(each, context.scaled(WARM_UP_MS))
      cases.push(each)
    }
    return await context.interleave(cases, { rounds: 7 }, (each) => measure(each, ROUND_MS))
  },
}))
