/** The real servers that can be obtained for tests and demos; `redis` is any supported one. */
export type ServerName =
  | 'redis'
  | 'redis-6.0'
  | 'redis-6.2'
  | 'redis-7.0'
  | 'redis-8'
  | 'valkey-8'
  | 'valkey-9'

/** The default or newest PostgreSQL: `bin` is `postgres`, and other programs are beside it. */
export type PostgresName = 'postgresql' | 'postgresql-18'

/** The current MySQL, the oldest supported one, or MariaDB. */
export type MysqlName = 'mysql' | 'mysql-8.0' | 'mariadb'

/** The current MongoDB, or the oldest one that is tested. */
export type MongodbName = 'mongodb' | 'mongodb-5.0'

/** A server, a client, or a Python that has Debian's redis library (`bin` is then that Python). */
export type ObtainableName =
  | ServerName
  | PostgresName
  | MysqlName
  | MongodbName
  | 'python3-redis'
  | 'mysql-client'
  | 'mariadb-client'
  | 'pgbouncer'
  | 'nutcracker'

export interface ServerBinary {
  name: ObtainableName
  version: string
  /** Absolute path of an executable. */
  bin: string
}

export const obtainableNames: readonly ObtainableName[]
export const serverNames: readonly ServerName[]
export function cacheFolder(): string
export function obtain(name: ObtainableName): Promise<ServerBinary>
export function firstLine(error: unknown): string
