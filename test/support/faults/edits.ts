/** Damages stored JSON, one field at a time. */

type Path = readonly string[]
type Parent = Record<string, unknown>

/** `undefined` deletes the field. */
const SCALARS = [undefined, null, true, '', 'x', 0, -1, 0.5, 1e18, -1e18, 9e15, 8e15, -8e15]
/** An object without a usable `toString` throws in a template. */
const WRONG_VALUES: readonly unknown[] = [...SCALARS, [], [null], [[]], {}, { toString: 1 }]

export interface Edit {
  /** Such as `runs.0.tick=null`. */
  readonly label: string
  /** The dotted path of each edited field. It is empty for damage to the whole text. */
  readonly paths: readonly string[]
  readonly text: string
}

/** One round: damage to the whole text, and a random edit of each field. Some edits change two. */
export function* editsOf(text: string, random: () => number): Generator<Edit> {
  const pick = <T>(values: readonly T[]): T => values[Math.floor(random() * values.length)] as T
  const cut = text.slice(0, Math.floor(random() * text.length))
  for (const whole of [cut, JSON.stringify(pick(WRONG_VALUES.slice(1)))]) {
    yield { label: `the text ${whole}`, paths: [''], text: whole }
  }
  const all = [...pathsOf(JSON.parse(text))]
  for (const first of all) {
    const paths = random() < 0.25 ? [first, pick(all)] : [first]
    const record: unknown = JSON.parse(text)
    // The deeper field comes first, while its parent still exists.
    const labels = paths
      .toSorted((a, b) => b.length - a.length)
      .map((path) => {
        const value = pick(WRONG_VALUES)
        const parent = path.slice(0, -1).reduce((at, key) => (at as Parent)[key], record) as Parent
        parent[path.at(-1) as string] = structuredClone(value)
        return `${path.join('.')}=${JSON.stringify(value)}`
      })
    yield {
      label: labels.join(' '),
      paths: paths.map((path) => path.join('.')),
      text: JSON.stringify(record),
    }
  }
}

function* pathsOf(value: unknown, path: Path = []): Generator<Path> {
  if (path.length > 0) yield path
  if (typeof value !== 'object' || value === null) return
  for (const [key, child] of Object.entries(value)) yield* pathsOf(child, [...path, key])
}
