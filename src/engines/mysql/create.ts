import { type KitOptions, type LogStore, loadDriver } from '../kit/index.ts'
import { type Driver, type MysqlPool, type Settings, settingsOf } from './driver.ts'
import { Pool } from './pool.ts'
import { MysqlStore } from './store.ts'
import { withTls } from './tls.ts'
import { addressOf, parseUrl } from './url.ts'

const POOL_SIZE = 5

/** Does not connect. The URL no longer contains Holdfast's own settings. */
export function createStore(to: string | MysqlPool, given: KitOptions): [LogStore, KitOptions] {
  const target = typeof to === 'string' ? parseUrl(to) : undefined
  // An application may rotate the password in its pool's settings.
  const settings = (): Settings => target?.settings ?? settingsOf(to as MysqlPool)
  const address = addressOf(settings())
  const { commandTimeoutMs = 2000, fenceTtlMs, readOnly = false, clock } = given
  const connectTimeoutMs = given.connectTimeoutMs ?? target?.connectTimeoutMs ?? 10_000
  const size = Math.min(POOL_SIZE, target?.connectionLimit ?? POOL_SIZE)
  // The server does not notice that a waiting statement was abandoned.
  const rowWaitS = Math.ceil(commandTimeoutMs / 1000)
  // This wait ends before the call's timeout, so that the error can name table locks.
  const tableWaitS = Math.max(1, Math.round(commandTimeoutMs / 1000) - 1)
  const pool = new Pool({
    driver: withTls(loadDriver('mysql2', undefined, bundledMysql2) as Driver),
    size,
    connectTimeoutMs,
    settings: () => ({
      ...settings(),
      connectTimeout: connectTimeoutMs,
      keepAliveInitialDelay: 30_000,
      flags: ['-LOCAL_FILES'],
      trace: false,
    }),
    setUp: [
      'SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED',
      `SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', autocommit = 1,
        sql_select_limit = 1000000, sql_safe_updates = 0, sql_big_selects = 1,
        group_concat_max_len = 1048576,
        innodb_lock_wait_timeout = ${rowWaitS}, lock_wait_timeout = ${tableWaitS}`,
    ],
  })
  const options = { commandTimeoutMs, connectTimeoutMs, fenceTtlMs, readOnly, clock }
  const givenUrl = typeof to === 'string' ? (): string => to : undefined
  return [Object.assign(new MysqlStore({ pool, size, address, readOnly }), { givenUrl }), options]
}

/** Bundlers treat a literal `require` as optional only if it is directly inside `try`. */
function bundledMysql2(): unknown {
  try {
    // `resolve` never runs, but makes file tracers copy the package.
    return require('#mysql2') ?? require.resolve('mysql2', {})
  } catch (error) {
    throw error as Error
  }
}
