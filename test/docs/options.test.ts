import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'

const root = fileURLToPath(new URL('../..', import.meta.url))
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

/** The API reports, which determine whether an interface is public. */
const reports = readdirSync(join(root, 'docs/api')).map((name) => read(`docs/api/${name}`))
const isPublic = (name: string): boolean =>
  reports.some((report) => report.includes(`export interface ${name} `))

interface Member {
  readonly name: string
  readonly comment: string
}

/** Interfaces for engine authors. */
const others = ['InspectOptions', 'ReleaseOptions']

/** Options that reject `undefined` under `exactOptionalPropertyTypes`. */
const rejectingUndefined: string[] = []

/** The members of each interface, as declared in the sources. */
const declared = new Map<string, Member[]>()
for (const file of readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })) {
  // The types of the Web Locks API are the platform's.
  if (!file.endsWith('.ts') || /\.test\.ts$|^(cli|testing)|web-locks.types/.test(file)) continue
  const interfaces =
    /^export interface (\w+Options|LockDefaults|FencedWrite|Settings|HoldfastEvents)\b[^{]*\{\n([\s\S]*?)^\}/gm
  for (const [, name = '', body = ''] of read(join('src', file)).matchAll(interfaces)) {
    if (!isPublic(name) || others.includes(name)) continue
    for (const [line, member] of body.matchAll(/^ {2}(?:readonly )?(\w+)\?: .*$/gm)) {
      if (!line.endsWith('| undefined')) rejectingUndefined.push(`${name}.${member}`)
    }
    const members = /(?:^ {2}\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\n)?^ {2}(?:readonly )?(\w+)\??:/gm
    declared.set(
      name === 'HoldfastEvents' ? 'Events' : name,
      [...body.matchAll(members)].map(([, comment = '', member = '']) => ({
        name: member,
        comment,
      })),
    )
  }
}

it('accepts undefined for every optional option', () => {
  expect(rejectingUndefined).toEqual([])
})

/** The table rows of each section of the page, by option name. */
const documented = new Map(
  read('docs/reference/options.md')
    .split(/^## /m)
    .slice(1)
    .map((section) => {
      const rows = [...section.matchAll(/^\| `(\w+)` .*$/gm)]
      return [/^\w+/.exec(section)?.[0] ?? '', new Map(rows.map(([row, name = '']) => [name, row]))]
    }),
)

it('documents exactly the options and events that the types declare', () => {
  expect(declared.size).toBeGreaterThan(10)
  const names = (members: Iterable<string>) => [...members].sort()
  const wanted = [...declared].map(([name, members]) => [name, names(members.map((m) => m.name))])
  const found = [...documented].map(([name, rows]) => [name, names(rows.keys())])
  expect(Object.fromEntries(found)).toEqual(Object.fromEntries(wanted))
})

/** The ranges and defaults in a doc comment, each with the table column that must match. */
function valuesIn(comment: string): [column: 'range' | 'preset', words: string][] {
  const text = comment.replaceAll(/\s*\n\s*\*\s*/g, ' ')
  const ranges = [...text.matchAll(/\b\d+ to (?:\d+|the capacity|`\w+` - 1)/g)]
  const presets = [
    ...text.matchAll(/(`[^`]+`|\b\d+|one day) by default/g),
    ...text.matchAll(/Default: (`[^`]+`|\d+|one day)\./g),
  ]
  return [
    ...ranges.map(([range]) => ['range', range] as ['range', string]),
    ...presets.map(([, preset = '']) => ['preset', preset] as ['preset', string]),
  ]
}

it('documents the same ranges and defaults as the doc comments', () => {
  let compared = 0
  const wrong = [...declared].flatMap(([section, members]) =>
    members.flatMap(({ name, comment }) => {
      const [, range, preset] =
        documented
          .get(section)
          ?.get(name)
          ?.split(/ +\| +/) ?? []
      return valuesIn(comment).flatMap(([column, words]) => {
        compared += 1
        const said = column === 'range' ? range : preset
        return said?.startsWith(words) ? [] : `${section}.${name}: ${words}, the page says ${said}`
      })
    }),
  )
  expect(wrong).toEqual([])
  expect(compared).toBeGreaterThan(40)
})
