import { posix } from 'node:path'
import { type ESTree, parseSync, Visitor } from 'rolldown/utils'

export interface Import {
  /** A path relative to `src`, `node:name`, `npm:name`, or `computed` if it is not a literal. */
  readonly target: string
  readonly isDynamic: boolean
}

/** The imports of each file, by its path relative to `src`. */
export type ImportGraph = ReadonlyMap<string, readonly Import[]>

export function importGraph(sources: Readonly<Record<string, string>>): ImportGraph {
  return new Map(Object.entries(sources).map(([file, text]) => [file, importsOf(file, text)]))
}

function importsOf(file: string, text: string): Import[] {
  const { program, errors } = parseSync(file, text)
  if (errors[0]) throw new SyntaxError(`${file}: ${errors[0].message}`)
  const imports: Import[] = []
  const add = (source: ESTree.Node | null | undefined, isDynamic = false): void => {
    if (!source) return
    const target = source.type === 'Literal' ? resolve(file, String(source.value)) : 'computed'
    imports.push({ target, isDynamic })
  }
  new Visitor({
    ImportDeclaration: ({ source }) => add(source),
    ExportAllDeclaration: ({ source }) => add(source),
    ExportNamedDeclaration: ({ source }) => add(source),
    TSImportType: ({ source }) => add(source),
    ImportExpression: ({ source }) => add(source, true),
    CallExpression: ({ callee, arguments: [source] }) => {
      if (callee.type === 'Identifier' && callee.name === 'require') add(source, true)
    },
  }).visit(program)
  return imports
}

function resolve(file: string, specifier: string): string {
  if (specifier.startsWith('.')) return posix.join(posix.dirname(file), specifier)
  return specifier.startsWith('node:') ? specifier : `npm:${specifier}`
}

/** Whether a path or package is part of `scope`, which is written as in layers.ts. */
export function isWithin(target: string, scope: string): boolean {
  if (scope === 'node:') return target.startsWith(scope)
  if (scope.endsWith('/*')) return posix.dirname(target) === posix.dirname(scope)
  return target === scope || target.startsWith(`${scope}/`)
}

/** Describes each import that `layers` does not allow. The most specific layer of a file counts. */
export function layerViolations(
  graph: ImportGraph,
  layers: Readonly<Record<string, readonly string[]>>,
): string[] {
  const mostSpecificFirst = Object.entries(layers).sort(([a], [b]) => b.length - a.length)
  return [...graph].flatMap(([file, imports]) => {
    const found = mostSpecificFirst.find(([layer]) => isWithin(file, layer))
    if (!found) return `${file} is in no layer`
    const [layer, allowed] = found
    return imports.flatMap(({ target, isDynamic }) => {
      if (isDynamic && isWithin(file, 'core')) return `${file} may not load modules at run time`
      const isAllowed = [layer, ...allowed].some((scope) => isWithin(target, scope))
      return isAllowed ? [] : `${file} may not import ${target}`
    })
  })
}

/** Describes the cycles between groups of files. Files without a group are ignored. */
export function cycles(
  graph: ImportGraph,
  groupOf: (file: string) => string | undefined,
): string[] {
  const edges = new Map<string, Set<string>>()
  for (const [file, imports] of graph) {
    for (const { target } of imports) {
      const [from, to] = [groupOf(file), graph.has(target) ? groupOf(target) : undefined]
      if (from && to && from !== to) edges.set(from, (edges.get(from) ?? new Set<string>()).add(to))
    }
  }
  const found: string[] = []
  const visited = new Set<string>()
  const visit = (group: string, path: readonly string[]): void => {
    if (path.includes(group)) found.push([...path.slice(path.indexOf(group)), group].join(' -> '))
    if (visited.has(group)) return
    visited.add(group)
    for (const next of edges.get(group) ?? []) visit(next, [...path, group])
  }
  for (const group of edges.keys()) visit(group, [])
  return found
}
