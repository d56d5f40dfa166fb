// @module-tag ecosystem
// @module-tag transactional
// @module-tag postgresql
// @module-tag pgbouncer
import 'reflect-metadata'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { NestFactory } from '@nestjs/core'
import {
  ClsPluginTransactional,
  getTransactionToken,
  Transactional,
  TransactionHost,
} from '@nestjs-cls/transactional'
import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma'
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm'
import type { PostgresClient } from 'holdfast/postgres'
import { ClsModule } from 'nestjs-cls'
import { DataSource, type EntityManager } from 'typeorm'
import * as typeormTransactional from 'typeorm-transactional'
import {
  describeLibraries,
  type Library,
  type Opened,
  opened,
} from '../postgres/once-in/scenarios.ts'
import { prismaProject } from '../postgres/prisma.ts'

const roundTrips = { first: 5, replay: 4 }
const DATABASE = 'database'

interface Prisma {
  $queryRawUnsafe(text: string): Promise<unknown>
  $disconnect(): Promise<void>
}

interface Orm extends Pick<Opened, 'execute' | 'close'> {
  readonly db: object
  readonly adapter: object
}

/** A method with this decorator, applied by hand because Node cannot run the syntax. */
function decorated(decorator: MethodDecorator): (work: () => Promise<unknown>) => Promise<unknown> {
  const descriptor = { value: async (work: () => Promise<unknown>) => await work() }
  const service = {}
  decorator(service, 'run', descriptor)
  return (work) => descriptor.value.call(service, work)
}

async function openPrisma(url: string): Promise<Orm> {
  const load = createRequire(join(await prismaProject(), 'any.js'))
  const { PrismaClient } = load('./generated') as { PrismaClient: new (o: object) => Prisma }
  const { PrismaPg } = load('@prisma/adapter-pg') as { PrismaPg: new (o: object) => object }
  const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) })
  return {
    db,
    adapter: new TransactionalAdapterPrisma({
      prismaInjectionToken: DATABASE,
      defaultTxOptions: { maxWait: 60_000, timeout: 60_000 } as never,
    }),
    execute: (one, text) => (one as Prisma).$queryRawUnsafe(text),
    close: () => db.$disconnect(),
  }
}

async function openTypeOrm(url: string): Promise<Orm> {
  const db = await new DataSource({ type: 'postgres', url }).initialize()
  return {
    db,
    adapter: new TransactionalAdapterTypeOrm({ dataSourceToken: DATABASE }),
    execute: (one, text) => (one as EntityManager).query(text),
    close: () => db.destroy(),
  }
}

/** The injected proxy is one object for all requests. */
function nestjsCls(openOrm: (url: string) => Promise<Orm>, source: 'host' | 'proxy'): Library {
  return {
    roundTrips,
    async open(url) {
      const orm = await openOrm(url)
      const database = {
        module: class Database {},
        providers: [{ provide: DATABASE, useValue: orm.db }],
        exports: [DATABASE],
      }
      const plugin = new ClsPluginTransactional({
        imports: [database],
        adapter: orm.adapter as never,
        enableTransactionProxy: source === 'proxy',
      })
      const app = await NestFactory.createApplicationContext(
        { module: class App {}, imports: [ClsModule.forRoot({ plugins: [plugin] })] },
        { logger: false, abortOnError: false },
      )
      const current = (): PostgresClient =>
        source === 'proxy' ? app.get(getTransactionToken()) : app.get(TransactionHost).tx
      const run = decorated(Transactional())
      return {
        pool: current(),
        transaction: (work) => run(() => work(current())),
        execute: (one, text) => orm.execute(one, text),
        close: () => app.close().then(() => orm.close()),
      }
    },
  }
}

typeormTransactional.initializeTransactionalContext({
  storageDriver: typeormTransactional.StorageDriver.AUTO,
})
let dataSources = 0

describeLibraries({
  '@nestjs-cls/transactional and Prisma': nestjsCls(openPrisma, 'host'),
  "@nestjs-cls/transactional's proxy and Prisma": nestjsCls(openPrisma, 'proxy'),
  '@nestjs-cls/transactional and TypeORM': nestjsCls(openTypeOrm, 'host'),
  "@nestjs-cls/transactional's proxy and TypeORM": nestjsCls(openTypeOrm, 'proxy'),
  'typeorm-transactional': {
    roundTrips,
    async open(url) {
      const db = await new DataSource({ type: 'postgres', url }).initialize()
      const name = `source ${++dataSources}`
      typeormTransactional.addTransactionalDataSource({ name, dataSource: db })
      const run = decorated(typeormTransactional.Transactional({ connectionName: name }))
      return opened<EntityManager>({
        pool: db.manager,
        transaction: (work) => run(() => work(db.manager)),
        execute: (one, text) => one.query(text),
        close: () => db.destroy(),
      })
    },
  },
})
