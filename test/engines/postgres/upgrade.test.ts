import { postgres, postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { SCHEMA_VERSION } from '../../../src/engines/postgres/schema.ts'
import { RECOVERY_TABLES, TABLES } from '../../../src/engines/postgres/sql.generated.ts'
import { databases, releasedSchema } from './databases.ts'

const VERSIONS = Array.from({ length: SCHEMA_VERSION }, (_, index) => index + 1)

function tokenize(sql: string): string[] {
  const tokens = sql.match(/'[^']*'|--.*|\.?\w+|\S/g) ?? []
  return tokens.filter((token) => !token.startsWith('--'))
}

/** A function definition without comments or layout, with aliases resolved and locals numbered. */
function normalize(definition: string): string {
  const names = new Map<string, string>()
  const code = definition
    .replace(/(\w+) ALIAS FOR (\w+);/g, (_, alias: string, parameter: string) => {
      names.set(alias, parameter)
      return ''
    })
    .replace(/DECLARE\s+BEGIN/, 'BEGIN')
  const blocks = code.split('DECLARE').map((block, index) => {
    const declarations = index === 0 ? '' : block.slice(0, block.indexOf('BEGIN'))
    const locals: string[] = declarations.match(/(?<=^ {2})\w+/gm) ?? []
    return tokenize(block)
      .map((token) => (locals.includes(token) ? `local${locals.indexOf(token)}` : token))
      .map((token) => names.get(token) ?? token)
      .join(' ')
  })
  return blocks.join(' DECLARE ')
}

async function installedFunctions(pool: pg.Pool): Promise<string[]> {
  const { rows: tables } = await pool.query(`SELECT table_name AS name,
      string_agg(column_name, ' , ' ORDER BY ordinal_position) AS columns
    FROM information_schema.columns WHERE table_schema = 'holdfast' GROUP BY 1`)
  const { rows } = await pool.query(`SELECT
      concat(pg_get_functiondef(oid), obj_description(oid, 'pg_proc')) AS definition
    FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace ORDER BY proname`)
  return rows.flatMap(({ definition }) => {
    let code = normalize(definition)
    // An INSERT that lists every column in order equals one that lists none.
    for (const { name, columns } of tables) code = code.replaceAll(`${name} ( ${columns} )`, name)
    return code.split(';')
  })
}

describe('released PostgreSQL schemas', { tags: ['postgresql'] }, () => {
  const { database } = databases()

  async function install(schema: string): Promise<pg.Pool> {
    const pool = new pg.Pool({ connectionString: (await database('upgrade'))() })
    onTestFinished(() => pool.end())
    await pool.query(schema)
    return pool
  }

  it('have the same code as a new installation of the same version', async () => {
    const released = releasedSchema(SCHEMA_VERSION)
    for (const tables of [TABLES, RECOVERY_TABLES]) {
      expect(tokenize(released).join(' ')).toContain(tokenize(tables).join(' '))
    }
    expect(
      await installedFunctions(await install(postgresSchema())),
      'raise SCHEMA_VERSION and add its fixture',
    ).toEqual(await installedFunctions(await install(released)))
  })

  it.each(VERSIONS)('keep holders and waiters in an upgrade from version %i', async (version) => {
    const pool = await install(releasedSchema(version))
    const engine = postgres(pool, { direct: false, commandTimeoutMs: 10_000 })
    onTestFinished(() => engine.close())
    // Requests in the released wire format, as an old process sends them.
    const call = async (name: string, fields: string): Promise<string[]> => {
      const request = fields.replaceAll(',', '\u0001;')
      const { rows } = await pool.query(`SELECT holdfast.${name}($1) AS reply`, [request])
      return rows[0].reply.split('\u0001;')
    }
    const fences = new Map<string, number>()
    for (const kind of ['mutex', 'semaphore']) {
      const options = `${6e7},${6e7},${6e7},0,0,,0,1,,0,${Number.MAX_SAFE_INTEGER}`
      const [, , fence] = await call('acquire_1', `${kind},${kind},1,1,aa,${options}`)
      await call('acquire_1', `${kind},${kind},1,1,bb,${options}`)
      fences.set(kind, Number(fence))
    }

    await pool.query(postgresSchema())

    const expected = await installedFunctions(await install(postgresSchema()))
    expect(await installedFunctions(pool)).toEqual(expected)
    for (const [kind, fence] of fences) {
      expect(await engine.inspect(kind)).toMatchObject({
        holders: [{ identity: 'aa', fence }],
        waiters: [{ identity: 'bb' }],
      })
      expect(await call('release_1', `${kind},${kind},aa,0,0,0`)).toEqual(['1'])
      const next = (await engine.inspect(kind))?.holders[0]
      expect(next?.identity).toBe('bb')
      expect(next?.fence).toBeGreaterThan(fence)
    }
  })

  it.each(VERSIONS)('of version %i do not downgrade a new installation', async (version) => {
    const pool = await install(postgresSchema())
    const before = await installedFunctions(pool)
    await pool.query(releasedSchema(version))
    expect(await installedFunctions(pool)).toEqual(before)
  })
})
