// @module-tag linux
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { checkDay } from './check.ts'
import { condense, summarize } from './report.ts'
import { type Day, runDay } from './run.ts'

const library = fileURLToPath(new URL('../../../..', import.meta.url))

/** The days run one at a time, and 20 ms of latency keeps their load from using up the CPU. */
async function violationsOn(site: string, pool: Day['pool']): Promise<string[]> {
  const history = await runDay({ site, pool, library, latencyMs: 20, durationMs: 9000 })
  console.log(summarize(history))
  return condense(checkDay(history))
}

it('has an ordinary day on Redis', { tags: ['redis'] }, async () => {
  expect(await violationsOn('redis', 'default')).toEqual([])
})

it('has an ordinary day on a quorum', { tags: ['redis', 'full'] }, async () => {
  expect(await violationsOn('quorum', 'default')).toEqual([])
})

it('has an ordinary day on PostgreSQL', { tags: ['postgresql', 'full'] }, async () => {
  expect(await violationsOn('postgres', 'smallest')).toEqual([])
})

it('has an ordinary day on MySQL', { tags: ['mysql', 'mysql-client', 'full'] }, async () => {
  expect(await violationsOn('mysql', 'default')).toEqual([])
})

it('has an ordinary day on MariaDB', { tags: ['mariadb', 'mysql-client', 'full'] }, async () => {
  expect(await violationsOn('mariadb', 'smallest')).toEqual([])
})

it('has an ordinary day on MongoDB', { tags: ['mongodb', 'full'] }, async () => {
  expect(await violationsOn('mongodb', 'default')).toEqual([])
})

it('has an ordinary day on SQLite', { tags: ['full'] }, async () => {
  expect(await violationsOn('sqlite', 'default')).toEqual([])
})
