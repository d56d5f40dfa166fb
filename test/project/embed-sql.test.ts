import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { embedSql } from '../../scripts/build/embed-sql.mjs'
import { MAX_PAUSE_MS } from '../../src/core/contract/recovery.ts'

let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-sql-'))
})

afterEach(() => {
  rmSync(folder, { recursive: true, force: true })
})

function embed(source: string): void {
  const files = {
    'includes/constants.sql': '\\set MAX 5',
    'includes/request.sql': '\\set ttl args[1]',
    'tables.sql': '\\set private 1',
    'recovery-tables.sql': '',
    'upgrade.sql': '',
    'functions/f.sql': source,
  }
  for (const [name, text] of Object.entries(files)) {
    const path = join(folder, 'sql', name)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, text)
  }
  writeFileSync(join(folder, 'sql.generated.ts'), embedSql(join(folder, 'sql')))
}

it('resolves names and drops comments, but leaves casts and literals alone', async () => {
  const literals = "':MAX -- `${a}`' || E'\\001\\':MAX'"
  const source = `\\ir ../includes/request.sql\r\n-- it's :gone\nx := :ttl::int + :MAX; -- why?\n`
  embed(source + literals)
  const { FUNCTIONS } = await import(join(folder, 'sql.generated.ts'))
  expect(FUNCTIONS).toBe(`\nx := args[1]::int + 5;\n${literals}\n`)
})

it.each([
  ['SELECT :private', ':private is not defined'],
  ['\\set MAX 6', ':MAX is already defined'],
  ['\\set empty', 'invalid directive'],
  ['SELECT $1', 'clients mistake'],
])('rejects %s', (source, problem) => {
  expect(() => embed(`\n${source}`)).toThrow(`f.sql:2: ${problem}`)
})

it("gives PostgreSQL's functions the same longest pause as the other engines", () => {
  const file = new URL('../../src/engines/postgres/sql/includes/constants.sql', import.meta.url)
  expect(readFileSync(file, 'utf8')).toContain(`\\set MAX_SHORT_SPAN_US ${MAX_PAUSE_MS * 1000}\n`)
})
