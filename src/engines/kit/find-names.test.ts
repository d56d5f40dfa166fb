import { expect, it } from 'vitest'
import { findNames, type NameScans, type ScannedName } from './find-names.ts'
import type { NameQuery } from './store.ts'

function rowsOf(prefix: string, length: number, listedEvery = 0): ScannedName[] {
  return Array.from({ length }, (_, index) => ({
    name: `${prefix}${String(index).padStart(6, '0')}`,
    isListed: index % listedEvery === 0,
  }))
}

const jobs = (prefix: string, length: number): ScannedName[] => rowsOf(prefix, length, 1)
const results = (prefix: string): ScannedName[] => rowsOf(prefix, 100_000)
const namesOf = (rows: readonly ScannedName[]): string[] => rows.map(({ name }) => name)

it.each([
  ['nothing is stored', () => [], '', 0],
  ['few names are listed', () => [results('a'), jobs('b', 20)], '', 20],
  ['most jobs have another prefix', () => [jobs('a', 3), jobs('b', 50_000)], 'a', 3600],
  ['there are only jobs', () => [jobs('a', 10_000)], '', 50_000],
  ['results separate the jobs', () => [jobs('a', 2500), results('b'), jobs('c', 2500)], '', 40_000],
  ['jobs and results alternate', () => [rowsOf('a', 30_000, 3)], '', 200_000],
])('finds each name once and cheaply if %s', async (_, build, prefix, maxExamined) => {
  const table: ScannedName[] = build().flat()
  const index = table.filter(({ isListed }) => isListed)
  const select = (rows: readonly ScannedName[], { after, limit }: NameQuery): ScannedName[] =>
    rows.filter(({ name }) => name > after && name.startsWith(prefix)).slice(0, limit)
  let examined = 0
  const scans: NameScans = {
    async byTime(query, maxListed) {
      examined += Math.min(index.length, maxListed + 1)
      return index.length > maxListed ? undefined : namesOf(select(index, query))
    },
    async byName(query) {
      const rows = select(table, query)
      examined += rows.length
      return rows
    },
  }
  const found: string[] = []
  let page: readonly string[]
  do {
    page = await findNames(
      { listing: 'job', prefix, after: found.at(-1) ?? '', limit: 1000 },
      scans,
    )
    found.push(...page)
  } while (page.length === 1000)
  expect(found).toEqual(namesOf(index).filter((name) => name.startsWith(prefix)))
  expect(examined).toBeLessThanOrEqual(maxExamined)
})
