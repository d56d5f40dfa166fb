/** Creates each client with its default settings. The drivers load late, after the tracer. */
import { createRequire } from 'node:module'
import { DatabaseSync } from 'node:sqlite'
import { setFlagsFromString } from 'node:v8'

const packagesOf = (folder) => createRequire(new URL(`${folder}/package.json`, import.meta.url))
export const project = packagesOf('../../..')
const current = packagesOf('..')
const older = packagesOf('../older-drivers')
const mongodb7 = packagesOf('../mongodb')
const prisma8 = packagesOf('../prisma8')

/** The statement texts of the databases that run in this process, and so have no server log. */
export const embeddedStatements = []

function recordStatements(target, methods) {
  for (const name of methods) {
    const original = target[name]
    const value = function (text, ...rest) {
      embeddedStatements.push(text)
      return original.call(this, text, ...rest)
    }
    Object.defineProperty(target, name, { value })
  }
}

const pool = ({ url }) => new (current('pg').Pool)({ connectionString: url })

const typeorm = (load, { url }) =>
  new (load('typeorm').DataSource)({ type: 'postgres', url }).initialize()

export const clients = {
  URL: ({ url }) => url,
  pg: pool,
  'wrapped pg'(settings) {
    // Like dd-trace. `pg.Pool` only inherits these methods, so this adds overrides.
    const { prototype } = current('pg').Pool
    for (const name of ['connect', 'query']) {
      const original = prototype[name]
      prototype[name] = function (...args) {
        return original.apply(this, args)
      }
    }
    return pool(settings)
  },
  'Drizzle on pg': (settings) => current('drizzle-orm/node-postgres').drizzle(pool(settings)),
  'TypeORM 0.3': (settings) => typeorm(older, settings),
  'TypeORM 1': (settings) => typeorm(current, settings),
  'pg-promise': ({ url }) => older('pg-promise')()(url),
  async 'Prisma 8'(settings) {
    const pg = pool(settings)
    const builder = prisma8('@prisma/orm-postgres/contract-builder')
    const requiredCapabilities = [...builder.postgres18, ...builder.postgresDriver]
    const contract = builder.defineContract({ requiredCapabilities }, () => ({ models: {} }))
    const db = prisma8('@prisma/orm-postgres/runtime').default({ pg, contract })
    // Prisma does not touch the pool before its first use.
    await db.transaction(async () => {})
    return pg
  },
  async PGlite() {
    setFlagsFromString('--liftoff-only')
    const client = await current('@electric-sql/pglite').PGlite.create()
    recordStatements(client, ['exec', 'query'])
    return client
  },
  ioredis: ({ url }) => new (project('ioredis').Redis)(url),
  'node-redis': ({ url }) => project('redis').createClient({ url }).connect(),
  mysql2: ({ url }) => project('mysql2/promise').createPool(url),
  'second mysql2'({ url }) {
    current('mysql2')
    return url
  },
  MongoClient: ({ url }) => project('mongodb').MongoClient.connect(url),
  'MongoClient 7': ({ url }) => mongodb7('mongodb').MongoClient.connect(url),
  SQLite({ url }) {
    recordStatements(DatabaseSync.prototype, ['exec', 'prepare'])
    return url
  },
}
