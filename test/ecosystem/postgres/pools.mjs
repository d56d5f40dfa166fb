/**
 * Every kind of pool that `connect` accepts. Each returns that `client`, the `pool` underneath it, and
 * the library's own ways to run a `transaction` and to `end`. Only the chosen library loads.
 */
import { createRequire } from 'node:module'

const packagesOf = (folder) => createRequire(new URL(`${folder}/package.json`, import.meta.url))
export const project = packagesOf('../../..')
const current = packagesOf('..')
const older = packagesOf('../older-drivers')
const prisma8 = packagesOf('../prisma8')

function plain({ Pool }, { url, poolOptions }) {
  const pool = new Pool({ connectionString: url, ...poolOptions })
  return {
    client: pool,
    pool,
    async transaction(work) {
      const connection = await pool.connect()
      await connection.query('BEGIN')
      await work()
      await connection.query('COMMIT')
      connection.release()
    },
    end: () => pool.end(),
  }
}

async function typeorm({ DataSource }, { url, poolOptions }) {
  const client = await new DataSource({ type: 'postgres', url, extra: poolOptions }).initialize()
  return {
    client,
    pool: client.driver.master,
    transaction: (work) => client.transaction(work),
    end: () => client.destroy(),
  }
}

export const pools = {
  Drizzle(settings) {
    const { drizzle } = current('drizzle-orm/node-postgres')
    const client = drizzle({
      connection: { connectionString: settings.url, ...settings.poolOptions },
    })
    return {
      client,
      pool: client.$client,
      transaction: (work) => client.transaction(work),
      end: () => client.$client.end(),
    }
  },
  'TypeORM 0.3': (settings) => typeorm(older('typeorm'), settings),
  'TypeORM 1': (settings) => typeorm(current('typeorm'), settings),
  'pg-promise'({ url, poolOptions }) {
    const pgp = older('pg-promise')()
    const client = pgp({ connectionString: url, ...poolOptions })
    return {
      client,
      pool: client.$pool,
      transaction: (work) => client.tx(work),
      end: () => pgp.end(),
    }
  },
  "Prisma 7's pool"(settings) {
    const opened = plain(current('pg'), settings)
    const { PrismaPg } = current('@prisma/adapter-pg')
    const adapter = new PrismaPg(opened.pool, { disposeExternalPool: true })
    const prisma = new (current(`${settings.prismaProject}/generated`).PrismaClient)({ adapter })
    const limits = { maxWait: 600_000, timeout: 600_000 }
    return {
      ...opened,
      transaction: (work) => prisma.$transaction(work, limits),
      end: () => prisma.$disconnect(),
    }
  },
  "Prisma 8's pool"(settings) {
    const opened = plain(current('pg'), settings)
    const builder = prisma8('@prisma/orm-postgres/contract-builder')
    const requiredCapabilities = [...builder.postgres18, ...builder.postgresDriver]
    const contract = builder.defineContract({ requiredCapabilities }, () => ({ models: {} }))
    const db = prisma8('@prisma/orm-postgres/runtime').default({
      pg: opened.pool,
      contract,
      verifyContractSignature: false,
    })
    return {
      ...opened,
      transaction: (work) => db.transaction(work),
      end: () => db.close().then(opened.end),
    }
  },
  "Neon's Pool"(settings) {
    const driver = current('@neondatabase/serverless')
    const { address, url } = settings.neon
    Object.assign(driver.neonConfig, { wsProxy: () => address, useSecureWebSocket: false })
    return plain(driver, { ...settings, url })
  },
  'pg 8.11': (settings) => plain(older('pg'), settings),
  async 'pg under OpenTelemetry'(settings) {
    const { startTracing } = await import('../tracing/tracer.mjs')
    startTracing(undefined, {})
    const opened = plain(current('pg'), settings)
    if (!opened.pool.connect.__wrapped) throw new Error('The pool is not instrumented.')
    return opened
  },
}
