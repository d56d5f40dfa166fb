import { readdirSync, readFileSync } from 'node:fs'
import { createHoldfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import {
  type Combination,
  combinationsOf,
  exercises,
  impossible,
  rows,
} from '../support/clients/matrix.ts'

const root = new URL('../../', import.meta.url)
const read = (path: string): string => readFileSync(new URL(path, root), 'utf8')

/** The members of a union type in a source file. */
function unionMembers(path: string, union: RegExp): string[] {
  const found = union.exec(read(path))?.[1] ?? ''
  const words = [...found.matchAll(/'([^']+)'/g)].map(([, word = '']) => word)
  if (words.length === 0) throw new Error(`${path} has no ${union}`)
  return words
}

/** The client libraries of package.json, each with the major version it is tested in. */
function libraries(): string[] {
  const { dependencies, devDependencies } = JSON.parse(read('package.json')) as Record<
    string,
    Record<string, string>
  >
  const titles = new Map([
    ['ioredis', 'ioredis'],
    ['redis', 'node-redis'],
    ['@valkey/valkey-glide', 'valkey-glide'],
  ])
  return Object.entries({ ...dependencies, ...devDependencies }).flatMap(([name, range]) => {
    const [, alias, version = range] = /^npm:(.+)@(.+)$/.exec(range) ?? []
    const title = titles.get(alias ?? name)
    return title === undefined ? [] : [`${title} ${/\d+/.exec(version)?.[0]}`]
  })
}

/** Every combination, derived from the sources. */
function product(): Combination[] {
  const kinds = unionMembers('src/core/contract/engine.ts', /export type Kind =([^\n]*)\n/)
  const topologies = unionMembers(
    'src/engines/redis/clients/base/transport.ts',
    /readonly topology:([^\n]*)\n/,
  )
  const engines = readdirSync(new URL('src/engines/', root)).filter(
    (name) => name !== 'shared' && name !== 'kit',
  )
  return [...kinds, 'all', 'once'].flatMap((primitive) =>
    engines.flatMap((engine) => {
      if (engine !== 'redis') return [{ primitive, engine, topology: 'none', client: 'none' }]
      return topologies.flatMap((topology) =>
        ['a URL', ...libraries()].map((client) => ({ primitive, engine, topology, client })),
      )
    }),
  )
}

const textOf = ({ primitive, engine, topology, client }: Combination): string =>
  [primitive, engine, topology, client].join(' / ')

type Rule = (typeof impossible)[number]

function excludes(rule: Rule, one: Combination): boolean {
  return (['primitive', 'engine', 'topology', 'client'] as const).every(
    (part) => rule[part] === undefined || rule[part] === one[part],
  )
}

function isImpossible(one: Combination): boolean {
  return impossible.some((rule) => excludes(rule, one))
}

describe('the matrix of primitive, engine, topology and client', () => {
  const tested = rows.flatMap(combinationsOf).map(textOf)

  it('covers every combination that is not listed as impossible', () => {
    const wanted = product().filter((one) => !isImpossible(one))
    expect(wanted.length).toBeGreaterThan(90)
    expect(wanted.map(textOf).filter((one) => !tested.includes(one))).toEqual([])
  })

  it('has no duplicate, impossible or unknown entries', () => {
    const possible = product().filter((one) => !isImpossible(one))
    expect(new Set(tested).size).toBe(tested.length)
    expect(tested.filter((one) => !possible.map(textOf).includes(one))).toEqual([])
    expect(impossible.filter((rule) => !product().some((one) => excludes(rule, one)))).toEqual([])
  })
})

describe.each(rows.filter(({ engine }) => engine === 'memory').flatMap(combinationsOf))(
  '$primitive on $engine',
  ({ primitive }) => {
    it('is handed off and leaves no state behind', async () => {
      const exercise = exercises.get(primitive)
      expect(exercise).toBeDefined()
      const store = new MemoryStore()
      const a = createHoldfast({ engine: memory({ store }) })
      const b = createHoldfast({ engine: memory({ store }) })
      await exercise?.(a, b, 'job')
      await a.close()
      await b.close()
    })
  },
)
