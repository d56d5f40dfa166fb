// @module-tag ecosystem
// @module-tag postgresql
// @module-tag mysql
/** The guide's models must describe the table that the CLI prints, or a migration would alter it. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as mysqlCore from 'drizzle-orm/mysql-core'
import * as pgCore from 'drizzle-orm/pg-core'
import createKnex from 'knex'
import { beforeAll, describe, expect, it } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { codeOf, edit } from '../support/docs/blocks.mjs'
import { ecosystemFolder, generatePrisma } from '../support/package/ecosystem.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'

interface Table {
  readonly name: string
  readonly columns: { name: string; type: string; required: boolean; hasDefault: boolean }[]
  /** Each is `PRIMARY (columns)` or `name (columns)`, sorted. */
  readonly indexes: string[]
}

interface PrismaField {
  readonly name: string
  readonly type: string
  readonly nativeType: [name: string, args: string[]] | null
  readonly isRequired: boolean
  readonly hasDefaultValue: boolean
}

interface PrismaDatamodel {
  readonly models: [{ dbName: string; fields: PrismaField[] }]
  readonly indexes: { type: string; dbName?: string; fields: { name: string }[] }[]
}

/** Saves Prisma's view of the schema. Its migration engine would need a download. */
const GENERATOR = `
import { writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
for await (const line of createInterface({ input: process.stdin })) {
  const { id, method, params } = JSON.parse(line)
  if (method === 'generate') writeFileSync('model.json', JSON.stringify(params.dmmf.datamodel))
  const result = { manifest: { defaultOutput: '.' } }
  console.error(JSON.stringify({ jsonrpc: '2.0', id, result }))
}`

async function fromPrisma(provider: 'postgres' | 'mysql'): Promise<Table> {
  const block = codeOf('resultModelPrisma')
  const model = provider === 'mysql' ? edit(block, { '// MySQL: ': '' }, { all: true }) : block
  const folder = await generatePrisma({
    'generator.mjs': GENERATOR,
    'schema.prisma': `generator model {
      provider = "node generator.mjs"
    }
    datasource db {
      provider = "${provider}"
    }
    ${model}`,
  })
  const datamodel: PrismaDatamodel = JSON.parse(readFileSync(join(folder, 'model.json'), 'utf8'))
  const [{ dbName: name, fields }] = datamodel.models
  const typeOf = ({ type, nativeType }: PrismaField): string => {
    if (nativeType === null) return type !== 'String' ? type : DEFAULT_STRING[provider]
    return nativeType[1].length === 0 ? nativeType[0] : `${nativeType[0]}(${nativeType[1].join()})`
  }
  const columns = fields.map((field) => ({
    name: field.name,
    type: typeOf(field).toLowerCase(),
    required: field.isRequired,
    hasDefault: field.hasDefaultValue,
  }))
  const indexes = datamodel.indexes.map(({ type, dbName, fields }) => {
    const on = fields.map((field) => field.name)
    const suffix = type === 'unique' ? 'key' : 'idx'
    const index = type === 'id' ? 'PRIMARY' : (dbName ?? [name, ...on, suffix].join('_'))
    return `${index} (${on.join()})`
  })
  return { name, columns, indexes: indexes.sort() }
}

const DEFAULT_STRING = { postgres: 'text', mysql: 'varchar(191)' }

async function fromDrizzle(block: string, read: (table: never) => DrizzleTable): Promise<Table> {
  const file = join(ecosystemFolder(), 'model.ts')
  writeFileSync(file, codeOf(block))
  const { name, columns, indexes } = read((await import(file)).holdfastResult as never)
  const names = (list: readonly object[]) => list.map((each) => Reflect.get(each, 'name')).join()
  return {
    name,
    columns: columns.map((column) => ({
      name: column.name,
      type: column.getSQLType(),
      required: column.notNull,
      hasDefault: column.hasDefault,
    })),
    indexes: [
      `PRIMARY (${names(columns.filter(({ primary }) => primary))})`,
      ...indexes.map(({ config }) => `${config.name} (${names(config.columns)})`),
    ].sort(),
  }
}

type DrizzleTable = ReturnType<typeof pgCore.getTableConfig | typeof mysqlCore.getTableConfig>

describe.each([
  {
    database: 'postgres' as const,
    client: 'pg',
    start: startPostgres,
    drizzle: () => fromDrizzle('resultModelDrizzlePostgres', pgCore.getTableConfig),
    typeColumn: 'data_type',
    indexes: `(SELECT CASE WHEN indexname LIKE '%_pkey' THEN 'PRIMARY' ELSE indexname END
      || substring(indexdef FROM ' \\(.*') AS text FROM pg_indexes
      WHERE tablename = 'holdfast_result') AS found`,
  },
  {
    database: 'mysql' as const,
    client: 'mysql2',
    start: startMysql,
    drizzle: () => fromDrizzle('resultModelDrizzleMysql', mysqlCore.getTableConfig),
    typeColumn: 'column_type',
    indexes: `(SELECT CONCAT(index_name, ' (', column_name, ')') AS text
      FROM information_schema.statistics WHERE table_name = 'holdfast_result') AS found`,
  },
])('on $database, the table of onceIn', ({ database, client, start, ...read }) => {
  let table: Table

  beforeAll(async () => {
    await using server = await start()
    const db = createKnex({ client, connection: server.url })
    const sandbox = new CliSandbox()
    try {
      await db.raw((await sandbox.runInProcess([database, 'once-in-schema'])).out)
      const columns = await db('information_schema.columns')
        .where({ table_name: 'holdfast_result' })
        .orderBy('ordinal_position')
        .select({ name: 'column_name', type: read.typeColumn })
        .select({ nullable: 'is_nullable', initial: 'column_default' })
      const indexes: { text: string }[] = await db.select('text').fromRaw(read.indexes)
      table = {
        name: 'holdfast_result',
        columns: columns.map(({ name, type, nullable, initial }) => ({
          name,
          type,
          required: nullable === 'NO',
          hasDefault: initial !== null,
        })),
        indexes: indexes.map(({ text }) => text).sort(),
      }
    } finally {
      sandbox.dispose()
      await db.destroy()
    }
  })

  it("equals the guide's model for Prisma", async () => {
    expect(await fromPrisma(database)).toEqual(table)
  })

  it("equals the guide's model for Drizzle", async () => {
    expect(await read.drizzle()).toEqual(table)
  })
})
