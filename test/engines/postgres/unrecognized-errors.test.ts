// @module-tag postgresql

import pg from 'pg'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { postgres } from '../../../src/engines/postgres/index.ts'
import { createHoldfast } from '../../../src/index.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'

let server: RunningPostgres
let pool: pg.Pool

beforeAll(async () => {
  server = await startPostgres()
  pool = new pg.Pool({ connectionString: server.url })
  await using holdfast = createHoldfast({ engine: postgres(pool) })
  await holdfast.once('install', () => 1)
  await pool.query(`CREATE SEQUENCE failures; CREATE FUNCTION fail() RETURNS trigger AS $$ BEGIN
    IF nextval('failures') <= 3 THEN RAISE 'not today' USING ERRCODE = TG_ARGV[0]; END IF;
    RETURN NEW; END $$ LANGUAGE plpgsql`)
})
afterAll(async () => {
  await pool?.end()
  await server?.[Symbol.asyncDispose]()
})

/** Fails the next three inserts into the table. */
async function failWith(state: string, table: string): Promise<void> {
  await pool.query(`ALTER SEQUENCE failures RESTART; DROP TRIGGER IF EXISTS fail ON holdfast.${table};
    CREATE TRIGGER fail BEFORE INSERT ON holdfast.${table} FOR EACH ROW EXECUTE FUNCTION fail('${state}')`)
}

const open = () => createHoldfast({ engine: postgres(pool), ttlMs: 60_000 })

it('stores a result after an unknown SQLSTATE, and a marker if the value is refused', async () => {
  await using holdfast = open()
  await failWith('ZZ999', 'record')
  expect(await holdfast.once('kept', () => 1)).toBe(1)
  await failWith('54000', 'record')
  await expect(holdfast.once('refused', () => 1)).rejects.toMatchObject({ recorded: true })
})

it('campaigns through an unknown SQLSTATE, but not without a privilege', async () => {
  await using holdfast = open()
  const errors: string[] = []
  holdfast.on('error', ({ error }) => errors.push(String(error)))
  await failWith('ZZ999', 'lock')
  expect(await holdfast.election('patient').lead(() => 'led')).toBe('led')
  expect(errors).toContainEqual(expect.stringContaining('not today'))
  await failWith('42501', 'lock')
  await expect(holdfast.election('denied').lead(() => 'led')).rejects.toThrow('not today')
})
